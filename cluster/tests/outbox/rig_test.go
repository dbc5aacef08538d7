// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"go.uber.org/goleak"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/cluster/margaytest"
	"margay.dev/controlplane/pgserver"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/await"
)

// shared is the Postgres of the tests that do not disturb it, because a new one costs a second. Those tests
// are not parallel: one's open transaction would hold back another's vacuum.
var shared *pgserver.Server

func TestMain(m *testing.M) {
	code := m.Run()
	err := goleak.Find(goleak.IgnoreAnyFunction("os/exec.(*Cmd).Wait"))
	if shared != nil {
		shared.Remove(context.Background())
	}
	if code == 0 && err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// emptySchema returns the URL of a new schema.
func emptySchema(t *testing.T) string {
	t.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the server
	if _, err := pgserver.BinDir(); err != nil || os.Getenv(postgrestest.Env) != "" {
		return postgrestest.URL(t)
	}
	if shared == nil {
		server, err := pgserver.Create(t.Context())
		must(t, err)
		shared = server
	}
	must(t, shared.Start(t.Context()))
	return postgrestest.Schema(t, shared.URL())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, url string, tracer pgx.QueryTracer) *sql.DB {
	t.Helper()
	cfg, err := pgx.ParseConfig(url)
	must(t, err)
	cfg.Tracer = tracer
	db := stdlib.OpenDB(*cfg)
	t.Cleanup(func() { db.Close() })
	return db
}

// database is an application's database with an outbox.
type database struct {
	t   *testing.T
	url string
	db  *sql.DB
}

func newDatabase(t *testing.T, url string) database {
	t.Helper()
	d := database{t, url, open(t, url, nil)}
	d.exec(outbox.Schema)
	return d
}

func (d database) exec(query string, args ...any) {
	d.t.Helper()
	_, err := d.db.Exec(query, args...)
	must(d.t, err)
}

func (d database) insert(messages ...outbox.Message) {
	d.t.Helper()
	for _, m := range messages {
		query, args := m.Insert()
		d.exec(query, args...)
	}
}

// fill inserts n rows without keys.
func (d database) fill(log string, n int) {
	d.t.Helper()
	d.exec(`INSERT INTO margay_outbox (log, value) SELECT $1, lpad(i::text, 128, '0')::bytea FROM generate_series(1, $2::int) i`, log, n)
}

// begin returns an open transaction that has inserted m.
func (d database) begin(m outbox.Message) *sql.Tx {
	d.t.Helper()
	tx, err := d.db.Begin()
	must(d.t, err)
	d.t.Cleanup(func() { tx.Rollback() })
	query, args := m.Insert()
	_, err = tx.Exec(query, args...)
	must(d.t, err)
	return tx
}

func (d database) count(where string) (n int) {
	d.t.Helper()
	must(d.t, d.db.QueryRow("SELECT count(*) FROM margay_outbox WHERE "+where).Scan(&n))
	return n
}

func (d database) awaitCount(where string, n int) {
	d.t.Helper()
	await.True(d.t, fmt.Sprintf("%d rows where %s", n, where), func() bool { return d.count(where) == n })
}

func (d database) expectCount(where string, n int) {
	d.t.Helper()
	if got := d.count(where); got != n {
		d.t.Fatalf("%d rows where %s, want %d", got, where, n)
	}
}

// rig is a database and a node with the stream "events".
type rig struct {
	database
	node   *margaytest.Node
	admin  *admin.Client
	client *client.Client
}

func newRig(t *testing.T) *rig { return newRigAt(t, emptySchema(t)) }

func newRigAt(t *testing.T, url string) *rig {
	t.Helper()
	n := margaytest.Start(t)
	r := &rig{database: newDatabase(t, url), node: n, admin: n.Admin(), client: n.Connect()}
	r.stream(admin.StreamSpec{Name: "events"})
	return r
}

func (r *rig) stream(spec admin.StreamSpec) {
	r.t.Helper()
	_, err := r.admin.CreateStream(r.t.Context(), spec)
	must(r.t, err)
}

// forgetEvents replaces the stream with an empty one, which knows no dedup ids.
func (r *rig) forgetEvents() {
	r.t.Helper()
	must(r.t, r.admin.DeleteStream(r.t.Context(), "events", 0))
	r.stream(admin.StreamSpec{Name: "events"})
}

func event(key, value string) outbox.Message {
	return outbox.Message{Log: "events", Key: []byte(key), Value: []byte(value)}
}

// relay is a running [outbox.Relay].
type relay struct {
	t      *testing.T
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed

	mu  sync.Mutex
	log strings.Builder
}

func startRelay(t *testing.T, db *sql.DB, c *client.Client, cfg outbox.Config) *relay {
	ctx, cancel := context.WithCancel(await.Within(t))
	r := &relay{t: t, cancel: cancel, done: make(chan struct{})}
	cfg.Logger = slog.New(slog.NewTextHandler(r, nil))
	go func() {
		defer close(r.done)
		r.err = outbox.Relay(ctx, db, c, cfg)
	}()
	t.Cleanup(func() {
		cancel()
		<-r.done
		if t.Failed() {
			t.Logf("the relay's log:\n%.4000s", r.log.String())
		}
	})
	return r
}

func (r *rig) start() *relay { return startRelay(r.t, r.db, r.client, outbox.Config{}) }

// drain runs a relay until no row waits.
func (r *rig) drain() {
	r.t.Helper()
	startRelay(r.t, r.db, r.client, outbox.Config{Once: true}).wait()
}

func (r *relay) wait() {
	r.t.Helper()
	<-r.done
	must(r.t, r.err)
}

func (r *relay) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(line)
}

func (r *relay) logged(text string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Count(r.log.String(), text)
}

func (r *relay) awaitLog(text string) {
	r.t.Helper()
	await.True(r.t, "the relay to log "+text, func() bool { return r.logged(text) > 0 })
}

// records returns all records of a log.
func records(t *testing.T, c *client.Client, log string) (all []client.Record) {
	t.Helper()
	ctx := await.Within(t)
	s, err := c.Subscribe(ctx, log, client.FromEarliest(), client.UntilMark())
	must(t, err)
	defer s.Close()
	for rec, err := range s.Records(ctx) {
		must(t, err)
		all = append(all, rec)
	}
	return all
}

func (r *rig) expectValues(log string, want ...string) {
	r.t.Helper()
	var got []string
	for _, rec := range records(r.t, r.client, log) {
		got = append(got, string(rec.Value))
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("%s has %.40q, want %.40q", log, got, want)
	}
}

// Parts of the relay's statements, by which the tests recognize them.
const (
	listing  = "WITH RECURSIVE"
	locking  = "pg_try_advisory_xact_lock"
	reading  = "AS total"
	deleting = "DELETE FROM"
	fetching = "FETCH"
	// committing is the commit of a round that has deleted rows.
	committing = "commit"
)

// beforeStatement is a tracer that runs before each of its statements.
type beforeStatement func(conn *pgx.Conn, sql string)

func (f beforeStatement) TraceQueryStart(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	f(conn, data.SQL)
	return ctx
}

func (beforeStatement) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// pausedRelay is a relay that has stopped before a statement.
type pausedRelay struct {
	*relay
	conn   *pgx.Conn // the connection of the paused round, which the test may use until it resumes
	resume func()
}

// pauseBefore starts a relay that ends when no row waits, and returns when it first reaches a statement.
func (r *rig) pauseBefore(statement string) pausedRelay {
	r.t.Helper()
	reached, resumed := make(chan *pgx.Conn, 1), make(chan struct{})
	var paused atomic.Bool
	var deleter atomic.Pointer[pgx.Conn]
	db := open(r.t, r.url, beforeStatement(func(conn *pgx.Conn, sql string) {
		if strings.Contains(sql, deleting) {
			deleter.Store(conn)
		}
		if statement == committing && conn != deleter.Load() {
			return
		}
		if strings.Contains(sql, statement) && !paused.Swap(true) {
			reached <- conn
			<-resumed
		}
	}))
	p := pausedRelay{relay: startRelay(r.t, db, r.node.Connect(), outbox.Config{Once: true})}
	p.resume = sync.OnceFunc(func() { close(resumed) })
	r.t.Cleanup(p.resume)
	select {
	case p.conn = <-reached:
	case <-p.done:
		r.t.Fatalf("the relay ended before %s: %v", statement, p.err)
	}
	return p
}

// kill leaves the database as a crash of the relay does.
func (p pausedRelay) kill() {
	p.conn.PgConn().Conn().Close()
	p.cancel()
	p.resume()
	<-p.done
}
