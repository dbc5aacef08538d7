// SPDX-License-Identifier: Apache-2.0

// Package postgres stores the catalog's rows in PostgreSQL, for any number of control-plane
// instances. Each load and each commit is one round trip, so no transaction waits for a client.
//
// An instance has three connections: for the store, for health checks and for notifications. Each is
// closed after an error and opened again on demand, at whichever host is the primary. If a new
// connection leads to another server, the statements that still wait for the old one are abandoned.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/pgconfig"
	"margay.dev/wire/wait"
)

const (
	// queryTimeout bounds connecting to one address, and each small query. It is below the clients'
	// default timeout, so that they learn the cause.
	queryTimeout = 3 * time.Second
	// bulkTimeout bounds statements that may move the whole catalog.
	bulkTimeout = 20 * time.Second
	channel     = "margay_catalog"
)

// DB implements store.Backend. It is safe for concurrent use.
type DB struct {
	connector
	idle    [forChecks + 1]atomic.Pointer[connection] // by purpose
	blocked atomic.Pointer[error]                     // set while commits wait for a standby
}

// Open connects and migrates the schema. If trying again may help, the error wraps
// catalog.ErrUnavailable.
func Open(ctx context.Context, source Source) (*DB, error) {
	if err := source.Check(); err != nil {
		return nil, err
	}
	db := &DB{source: source}
	err := db.with(ctx, forStore, func(conn *connection) error {
		return conn.within(ctx, bulkTimeout, func(ctx context.Context) error { return migrate(ctx, conn, source.Cluster) })
	})
	switch {
	case err == nil:
		return db, nil
	case misconfigured(err):
		return nil, fmt.Errorf("open postgres: %w", withRemedy(err))
	}
	return nil, unavailable(err)
}

// with calls f with the connection for a purpose. After an error it closes the connection, which may
// lead to a server that has been demoted. If it cannot connect, it returns a [hostErrors].
func (db *DB) with(ctx context.Context, use purpose, f func(*connection) error) (err error) {
	conn := db.idle[use].Swap(nil)
	if conn != nil && conn.server.replaced.Err() != nil {
		conn.close(ctx)
		conn = nil
	}
	if conn == nil {
		if conn, err = db.connect(ctx, use); err != nil {
			return err
		}
	}
	if err = f(conn); err != nil || !db.idle[use].CompareAndSwap(nil, conn) {
		conn.close(ctx)
	}
	return err
}

// misconfigured recognizes a wrong password, database, schema or privilege. One host's refusal does
// not count while another host may still accept.
func misconfigured(err error) bool {
	if hosts, ok := errors.AsType[hostErrors](err); ok {
		return !slices.ContainsFunc(hosts, func(err error) bool { return !misconfigured(err) })
	}
	for _, class := range []string{"28", "3D", "3F", "42501"} {
		if strings.HasPrefix(sqlState(err), class) {
			return true
		}
	}
	return errors.Is(err, catalog.ErrNewer) || errors.Is(err, errEncoding)
}

func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

func withRemedy(err error) error {
	switch sqlState(err) {
	case "42P01":
		return fmt.Errorf("%w: restore a dump, or restart the control plane to rebuild the catalog from the brokers", err)
	case "42501":
		return fmt.Errorf("%w: make the user the owner of the database or schema, and of the margay tables", err)
	}
	return pgconfig.WithRemedy(err)
}

// unavailable reports a failure that changed nothing.
func unavailable(err error) error {
	return fmt.Errorf("%w: %w", catalog.ErrUnavailable, withRemedy(err))
}

// Close implements store.Backend. No other call may be in progress.
func (db *DB) Close() error {
	for i := range db.idle {
		if conn := db.idle[i].Swap(nil); conn != nil {
			conn.close(context.Background())
		}
	}
	return nil
}

// Load implements store.Backend.
func (db *DB) Load(ctx context.Context, since store.Head) (rows []store.Row, full bool, err error) {
	connected := false
	try := func(conn *connection) (err error) {
		connected = true
		// Cancelling a statement costs the connection, so only the timeouts do.
		rows, full, err = load(context.WithoutCancel(ctx), conn, since)
		return err
	}
	if err = ctx.Err(); err != nil {
		return nil, false, err
	}
	if err = db.with(ctx, forStore, try); err != nil && connected && !errors.Is(err, context.DeadlineExceeded) {
		err = db.with(ctx, forStore, try) // the server may have restarted
	}
	if err != nil {
		return nil, false, unavailable(err)
	}
	return rows, full, nil
}

// commitSQL writes rows only if it can move the head, and returns one row if it did.
const commitSQL = `
WITH head AS (
    UPDATE margay_head SET version = $3, tag = $4 WHERE version = $1 AND tag = $2 RETURNING version
), removed AS (
    DELETE FROM margay_rows r USING unnest($5::text[], $6::text[]) AS d (kind, key)
    WHERE r.kind = d.kind AND r.key = d.key AND EXISTS (TABLE head)
), written AS (
    INSERT INTO margay_rows (kind, key, value, version)
    SELECT kind, key, value::json, head.version
    FROM head, unnest($7::text[], $8::text[], $9::text[]) AS w (kind, key, value)
    ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, version = excluded.version
)
SELECT pg_notify('` + channel + `', $4) FROM head`

// Commit implements store.Backend.
func (db *DB) Commit(ctx context.Context, base, next store.Head, rows []store.Row) error {
	var put, remove struct{ kinds, keys, values []string }
	for _, r := range rows {
		to := &put
		if r.Value == nil {
			to = &remove
		}
		to.kinds, to.keys, to.values = append(to.kinds, r.Kind), append(to.keys, r.Key), append(to.values, string(r.Value))
	}
	if err := db.blocked.Load(); err != nil {
		return unavailable(*err)
	}
	var sent, moved bool
	err := db.with(ctx, forStore, func(conn *connection) error {
		sent = true
		return conn.query(context.WithoutCancel(ctx), bulkTimeout, func(pgx.Rows) error {
			moved = true
			return nil
		}, commitSQL, base.Version, base.Tag, next.Version, next.Tag, remove.kinds, remove.keys, put.kinds, put.keys, put.values)
	})
	var rejected *pgconn.PgError
	switch {
	case err == nil && moved:
		return nil
	case err == nil, sqlState(err) == serializationFailure:
		return store.ErrStale
	case !sent, errors.As(err, &rejected) && rejected.SeverityUnlocalized == "ERROR":
		return unavailable(err)
	}
	return fmt.Errorf("%w: %w", catalog.ErrUncertain, err)
}

// serializationFailure occurs only if the server defaults to a stricter isolation level.
const serializationFailure = "40001"

// Writable returns an error unless the database accepts writes and can commit them. It changes no
// data. If it finds that commits wait for a standby, [DB.Commit] fails until the next call.
func (db *DB) Writable(ctx context.Context) error {
	var blocked *error
	err := db.with(ctx, forChecks, func(conn *connection) error {
		var standbys string
		err := conn.query(ctx, queryTimeout, into(&standbys),
			`WITH probe AS (UPDATE margay_head SET tag = tag WHERE false) SELECT current_setting('synchronous_standby_names')`)
		if err != nil || standbys == "" {
			return err
		}
		// A row lock is logged, so its commit waits for the standbys. This one blocks no writer.
		err = conn.query(ctx, queryTimeout, into(nil), `SELECT 1 FROM margay_head FOR KEY SHARE`)
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("a commit did not finish in %v: check the standbys in synchronous_standby_names (%s)", queryTimeout, standbys)
			blocked = &err
		}
		return err
	})
	if db.blocked.Store(blocked); err != nil && sqlState(err) != serializationFailure {
		return unavailable(err)
	}
	return nil
}

const (
	reconnectPause = 250 * time.Millisecond
	// pollInterval bounds the delay for changes that send no notification, such as a restore, and
	// for all changes behind a pooler in transaction mode.
	pollInterval = time.Second
)

// Follow refreshes s whenever another instance commits, until ctx ends. It uses a connection of
// its own. Failures are retried silently; [DB.Writable] reports them.
func (db *DB) Follow(ctx context.Context, s *store.Store) {
	for {
		db.listen(ctx, s)
		if !wait.Sleep(ctx, reconnectPause) {
			return
		}
		_ = s.Refresh(ctx) // LISTEN may fail although queries work
	}
}

func (db *DB) listen(ctx context.Context, s *store.Store) {
	conn, err := db.connect(ctx, forNotifications)
	if err != nil {
		return
	}
	defer conn.close(ctx)
	subscribe := func(ctx context.Context) error {
		_, err := conn.Exec(ctx, "LISTEN "+channel)
		return err
	}
	var tag string
	wait := func(ctx context.Context) error {
		n, err := conn.WaitForNotification(ctx)
		if err == nil {
			tag = n.Payload
		}
		return err
	}
	// Repeating LISTEN after a quiet interval also detects a dead connection.
	for conn.server.replaced.Err() == nil && conn.within(ctx, queryTimeout, subscribe) == nil {
		_ = s.Refresh(ctx)
		for conn.within(ctx, pollInterval, wait) == nil {
			if tag != s.Head().Tag {
				_ = s.Refresh(ctx)
			}
		}
	}
}

const (
	writerPoll = 50 * time.Millisecond
	// objectInUse is the state with which findWriterSQL reports a writer.
	objectInUse = "55006"
)

// findWriterSQL makes every writer of the head wait, and ends as soon as one does. Locks show a writer of
// exactly these tables, also behind a pooler and under another user. The mode blocks neither readers nor
// this statement in another session. It is one statement, so a frozen caller cannot keep the lock.
const findWriterSQL = `
DO $$ BEGIN
    LOCK TABLE margay_head IN SHARE MODE;
    FOR i IN 1..%d LOOP
        PERFORM pg_sleep(%g);
        IF EXISTS (
            SELECT FROM pg_locks
            WHERE relation = 'margay_head'::regclass AND mode = 'RowExclusiveLock' AND NOT granted
                AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
        ) THEN
            RAISE object_in_use;
        END IF;
    END LOOP;
END $$`

// FindWriter reports whether another session begins a commit or a [DB.Writable] within a time. It changes no
// data, and delays that session by about 50 ms.
func (db *DB) FindWriter(ctx context.Context, within time.Duration) (found bool, err error) {
	sql := fmt.Sprintf(findWriterSQL, int(within/writerPoll), writerPoll.Seconds())
	err = db.with(ctx, forChecks, func(conn *connection) error { return conn.query(ctx, bulkTimeout, into(nil), sql) })
	switch {
	case err == nil:
		return false, nil
	case sqlState(err) == objectInUse:
		return true, nil
	}
	return false, unavailable(err)
}
