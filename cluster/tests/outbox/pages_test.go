// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"margay.dev/client/outbox"
	"margay.dev/wire/await"
)

// pageCounter is a tracer that counts the pages of the table and its indexes that each statement touches.
type pageCounter struct {
	t       *testing.T
	mu      sync.Mutex
	pages   map[string][]int // by the part that identifies the statement
	hasRead bool
}

type countedStatement struct {
	name   string
	before int
}

type countedKey struct{}

func (p *pageCounter) fetched(conn *pgx.Conn) (pages int) {
	err := conn.QueryRow(context.Background(), `SELECT pg_stat_get_xact_blocks_fetched('margay_outbox'::regclass) +
		pg_stat_get_xact_blocks_fetched('margay_outbox_pkey'::regclass) +
		pg_stat_get_xact_blocks_fetched('margay_outbox_waiting'::regclass)`).Scan(&pages)
	if err != nil && !conn.IsClosed() {
		p.t.Log(err)
	}
	return pages
}

func (p *pageCounter) TraceQueryStart(ctx context.Context, conn *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	for _, name := range []string{listing, fetching, reading, deleting} {
		if strings.Contains(data.SQL, name) {
			return context.WithValue(ctx, countedKey{}, countedStatement{name, p.fetched(conn)})
		}
	}
	return ctx
}

func (p *pageCounter) TraceQueryEnd(ctx context.Context, conn *pgx.Conn, _ pgx.TraceQueryEndData) {
	if s, ok := ctx.Value(countedKey{}).(countedStatement); ok {
		pages := p.fetched(conn) - s.before
		p.mu.Lock()
		defer p.mu.Unlock()
		if polls := p.pages[listing]; s.name == fetching && !p.hasRead {
			// Earlier polls may have walked the backlog while it was uncommitted.
			p.pages[listing], p.hasRead = polls[max(0, len(polls)-1):], true
		}
		p.pages[s.name] = append(p.pages[s.name], pages)
	}
}

// take returns the counts of a statement since the last call, once there are n.
func (p *pageCounter) take(name string, n int) (pages []int) {
	await.True(p.t, "the statement "+name, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		if pages = p.pages[name]; len(pages) < n {
			return false
		}
		delete(p.pages, name)
		return true
	})
	return pages[:n]
}

// The statistics say that the table is empty, and the connections have planned their statements for that.
func TestRoundTouchesFewPagesOfABacklog(t *testing.T) {
	backlog := 200_000
	if testing.Short() {
		backlog = 20_000
	}
	for name, rejected := range map[string]int{"waiting": 0, "behind errors": backlog} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.exec("ALTER TABLE margay_outbox SET (autovacuum_enabled = off)")
			r.fill("events", 10)
			r.drain()
			r.exec("VACUUM ANALYZE margay_outbox")
			counter := &pageCounter{t: t, pages: map[string][]int{}}
			relay := startRelay(t, open(t, r.url, counter), r.client, outbox.Config{})
			counter.take(listing, 7) // Postgres keeps a plan after five runs
			r.exec(`INSERT INTO margay_outbox (log, value, error)
				SELECT 'events', lpad('', 128, '0')::bytea, CASE WHEN i <= $1 THEN 'error' END FROM generate_series(1, $2::int) i`,
				rejected, max(backlog, rejected+2000))
			deletes, reads := counter.take(deleting, 1), counter.take(reading, 1)
			fetches, polls := counter.take(fetching, 1), counter.take(listing, 1)
			relay.cancel()
			relay.wait()
			t.Logf("pages of a poll: %d, a fetch: %d, a read: %d, a delete: %d", polls[0], fetches[0], reads[0], deletes[0])
			// 1,000 rows fill 30 pages. A read or a delete counts an index probe and pages for each row.
			if polls[0] > 20 || fetches[0] == 0 || fetches[0] > 60 || reads[0] > 5000 || deletes[0] > 5000 {
				t.Errorf("the relay has scanned the backlog")
			}
		})
	}
}

func TestPollsTakeATenthOfTheTime(t *testing.T) {
	const slow = 30 * time.Millisecond // as if a long transaction kept many deleted rows
	r := newRig(t)
	starts := make(chan time.Time, 3)
	db := open(t, r.url, beforeStatement(func(_ *pgx.Conn, sql string) {
		if strings.Contains(sql, listing) && len(starts) < cap(starts) {
			starts <- time.Now()
			time.Sleep(slow)
		}
	}))
	startRelay(t, db, r.client, outbox.Config{})
	await.True(t, "three polls", func() bool { return len(starts) == cap(starts) })
	_, second, third := <-starts, <-starts, <-starts
	if gap := third.Sub(second); gap < 10*slow {
		t.Errorf("polls of %v are %v apart", slow, gap)
	}
}

func TestLongTransactionStopsNoRow(t *testing.T) {
	r := newRig(t)
	r.begin(event("k", "never committed"))
	r.fill("events", 2500)
	r.drain()
	if n := len(records(t, r.client, "events")); n != 2500 {
		t.Errorf("%d records, want 2500", n)
	}
}
