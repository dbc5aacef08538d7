// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestOnlyCommittedRowsArePublished(t *testing.T) {
	r := newRig(t)
	late, undone := r.begin(event("a", "late")), r.begin(event("b", "undone"))
	r.start()
	r.insert(event("c", "prompt")) // it has the highest id
	r.awaitCount("true", 0)
	r.expectValues("events", "prompt")

	must(t, undone.Rollback())
	must(t, late.Commit())
	r.awaitCount("true", 0)
	r.expectValues("events", "prompt", "late")
}

func TestRowsOfAKilledRelayAreStoredOnce(t *testing.T) {
	r := newRig(t)
	r.insert(event("k", "job"))
	r.pauseBefore(committing).kill()
	r.expectCount("true", 1)
	r.insert(event("k", "next"))
	r.drain()
	r.expectValues("events", "job", "next")
}

func TestRelayThatLosesPostgresResumesAndRepeatsNothing(t *testing.T) {
	r := newRig(t)
	r.insert(event("k", "job"))
	paused := r.pauseBefore(committing)
	r.exec(`SELECT pg_terminate_backend($1)`, int(paused.conn.PgConn().PID()))
	r.expectValues("events", "job")
	r.forgetEvents() // as if Postgres stayed down for longer than the dedup window
	paused.resume()
	paused.wait()
	r.expectCount("true", 0)
	r.expectValues("events")
}

func TestStoppedRelaySettlesItsPublishes(t *testing.T) {
	r := newRig(t)
	r.insert(event("k", "first"), event("k", "second"))
	tap := r.node.Tap()
	trap := tap.Trap("after publish events")
	relay := startRelay(t, r.db, tap.Connect(), outbox.Config{})
	trap.Wait()
	relay.cancel()
	trap.Continue()
	relay.wait()
	r.expectValues("events", "first")
	r.expectCount("value = 'first'", 0)
	r.expectCount("value = 'second'", 1)
}

func TestLockedLogIsLeftToItsRelay(t *testing.T) {
	r := newRig(t)
	r.stream(admin.StreamSpec{Name: "other"})
	r.insert(event("k", "job"))
	holder := r.pauseBefore(reading)
	var timeout string
	must(t, holder.conn.QueryRow(t.Context(), "SHOW idle_in_transaction_session_timeout").Scan(&timeout))
	if timeout != "15s" {
		t.Errorf("a frozen relay keeps its lock for %s", timeout)
	}
	// The test's own duration must not decide who holds the lock.
	_, err := holder.conn.Exec(t.Context(), "SET LOCAL idle_in_transaction_session_timeout = 0")
	must(t, err)

	var tries atomic.Int32
	db := open(t, r.url, beforeStatement(func(_ *pgx.Conn, sql string) {
		if strings.Contains(sql, locking) {
			tries.Add(1)
		}
	}))
	startRelay(t, db, r.client, outbox.Config{})
	await.True(t, "a second try for the lock", func() bool { return tries.Load() >= 2 || r.count("true") == 0 })
	r.insert(outbox.Message{Log: "other"})
	r.awaitCount("log = 'other'", 0)
	r.expectValues("events")
	holder.resume()
	holder.wait()
	r.expectValues("events", "job")
}

// The transaction of one relay begins before another's deletes the row, and takes the lock afterwards.
func TestRoundSeesThePreviousHoldersDeletions(t *testing.T) {
	r := newRig(t)
	r.insert(event("k", "job"))
	second := r.pauseBefore(locking)
	r.drain()
	r.forgetEvents() // a repeat would otherwise be hidden
	second.resume()
	second.wait()
	r.expectValues("events")
}

func TestRowsAreStoredTwiceIfNoRelayReturnsInTheWindow(t *testing.T) {
	r := newRig(t)
	r.stream(admin.StreamSpec{Name: "brief", DedupWindow: new(control.Duration(time.Second))})
	r.fill("brief", 1100)
	r.pauseBefore(committing).kill()
	first := records(t, r.client, "brief")
	if len(first) == 0 || len(first) > 1000 {
		t.Fatalf("one round published %d rows", len(first))
	}
	last := first[len(first)-1].AppendTime
	await.True(t, "the window to end", func() bool { return time.Since(last) > time.Second })
	r.drain()
	all, ids := records(t, r.client, "brief"), map[string]bool{}
	for _, rec := range all {
		for _, h := range rec.Headers { // which workers in every language can read
			if h.Key == "outbox-id" && string(h.Value) == rec.DedupID {
				ids[rec.DedupID] = true
			}
		}
	}
	if len(ids) != 1100 || len(all) != 1100+len(first) {
		t.Errorf("%d records with %d ids, want 1100 and %d repeats", len(all), len(ids), len(first))
	}
}

func TestRowsOfAMissingOrForbiddenLogWait(t *testing.T) {
	r := newRig(t)
	r.stream(admin.StreamSpec{Name: "forbidden"})
	const missing = 10 // more than the relay's concurrent rounds
	var grants []token.Grant
	for _, name := range []string{"events", "missing-*"} {
		grants = append(grants, token.Grant{Actions: []token.Action{token.Publish}, Resource: "default/default/" + name})
	}
	for i := range missing {
		r.insert(outbox.Message{Log: fmt.Sprint("missing-", i), Value: []byte("job")})
	}
	r.insert(outbox.Message{Log: "forbidden", Value: []byte("job")})
	limited := r.node.Connect(client.WithToken(r.node.Token("default", time.Hour, grants...)))
	relay := startRelay(t, r.db, limited, outbox.Config{})
	await.True(t, "a failure of each log", func() bool {
		return relay.logged("in=100ms") > missing || r.count("true") <= missing
	})
	r.insert(event("k", "job"))
	r.awaitCount("log = 'events'", 0)
	r.expectCount("error IS NULL", missing+1)
	relay.awaitLog("log=forbidden in=200ms")

	r.stream(admin.StreamSpec{Name: "missing-0"})
	r.awaitCount("log = 'missing-0'", 0)
	r.expectValues("missing-0", "job")
}

func TestRowsWaitWhileMargayIsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a delivery timeout")
	}
	r := newRig(t)
	relay := r.start()
	r.insert(event("k", "before"))
	r.awaitCount("true", 0)
	r.node.Stop()
	r.insert(event("k", "during"), event("k", "later"))
	relay.awaitLog("rows wait")
	r.expectCount("error IS NULL", 2)
	r.node.StartAgain()
	r.awaitCount("true", 0)
	r.expectValues("events", "before", "during", "later")
}

// A full cache refuses the put, but would accept the delete that follows it.
func TestRefusedRowIsNotOvertakenByItsKey(t *testing.T) {
	r := newRig(t)
	_, err := r.admin.CreateCache(t.Context(), admin.CacheSpec{Name: "users", MaxKeys: new(int64(1))})
	must(t, err)
	user := func(key string, value []byte) outbox.Message {
		return outbox.Message{Log: "users", Key: []byte(key), Value: value}
	}
	r.insert(user("old", []byte("1")))
	r.drain()
	r.insert(user("new", []byte("2")), user("new", nil), user("old", []byte("3")))
	r.start().awaitLog("rows wait")
	r.awaitCount("key = 'old'", 0)
	r.expectCount("key = 'new' AND error IS NULL", 2)

	r.insert(user("old", nil)) // frees a key
	r.awaitCount("true", 0)
	all := records(t, r.client, "users")
	if last := all[len(all)-1]; string(last.Key) != "new" || last.Value != nil {
		t.Errorf("the last record is %s=%q, want the delete", last.Key, last.Value)
	}
}

func TestRowsWaitAtTheLimitOfDedupIDs(t *testing.T) {
	r := newRig(t)
	r.stream(admin.StreamSpec{Name: "narrow", MaxDedupIDs: new(int64(3))})
	var want []string
	for i := range 6 {
		want = append(want, fmt.Sprint(i))
		r.insert(outbox.Message{Log: "narrow", Key: []byte("k"), Value: []byte(want[i])})
	}
	r.start().awaitLog("too_many")
	r.expectCount("error IS NULL", 3)
	_, err := r.admin.UpdateStream(t.Context(), "narrow", 0, admin.StreamPatch{MaxDedupIDs: new(int64(10))})
	must(t, err)
	r.awaitCount("true", 0)
	r.expectValues("narrow", want...)
}

func TestRowsWaitForAFullQueue(t *testing.T) {
	const limit = 16 << 10
	r := newRig(t)
	_, err := r.admin.CreateQueue(t.Context(), admin.QueueSpec{Name: "jobs", MaxBytes: new(int64(limit)), SegmentBytes: new(int64(limit))})
	must(t, err)
	large := strings.Repeat("x", limit)
	r.insert(outbox.Message{Log: "jobs", Value: []byte(large)})
	r.drain()
	r.insert(outbox.Message{Log: "jobs", Value: []byte("next")})
	r.start().awaitLog("the queue is full")
	r.expectCount("error IS NULL", 1)
	_, err = r.admin.UpdateQueue(t.Context(), "jobs", 0, admin.QueuePatch{MaxBytes: new(int64(2 * limit))})
	must(t, err)
	r.awaitCount("true", 0)
	r.expectValues("jobs", large, "next")
}

func TestRelayThatCannotDeletePublishesNothing(t *testing.T) {
	r := newRig(t)
	r.insert(event("k", "job"))
	readOnly := open(t, r.url, nil)
	readOnly.SetMaxOpenConns(1)
	_, err := readOnly.Exec("SET default_transaction_read_only = on")
	must(t, err)
	startRelay(t, readOnly, r.client, outbox.Config{}).awaitLog("cannot delete rows")
	r.expectValues("events")
}

func TestRelayWaitsForItsTableUnlessItRunsOnce(t *testing.T) {
	r := newRig(t)
	r.exec("DROP TABLE margay_outbox")
	err := outbox.Relay(await.Within(t), r.db, r.client, outbox.Config{Once: true})
	if err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("once without a table: %v", err)
	}
	r.start().awaitLog("does not exist")
	r.exec(outbox.Schema)
	r.insert(event("k", "job"))
	r.awaitCount("true", 0)

	r.insert(outbox.Message{Log: "missing"})
	once := startRelay(t, r.db, r.client, outbox.Config{Once: true})
	once.awaitLog("rows wait")
	once.cancel()
	if <-once.done; !errors.Is(once.err, context.Canceled) {
		t.Errorf("once with a waiting row: %v", once.err)
	}
}

func TestRestoredDatabaseRepeatsRowsAndLosesNoNewOnes(t *testing.T) {
	server := postgrestest.New(t)
	r := newRigAt(t, server.URL())
	r.insert(event("k", "in the backup"))
	backup, err := server.Dump(t.Context())
	must(t, err)
	r.insert(event("k", "lost commit"))
	r.drain()

	must(t, server.Restore(t.Context(), backup))
	r.insert(event("k", "new")) // it gets the lost commit's id
	r.expectCount("id IN (1, 2)", 2)
	r.drain()
	r.expectValues("events", "in the backup", "lost commit", "new")
}

func TestRecordsThatMargayLosesAreNotPublishedAgain(t *testing.T) {
	r := newRig(t)
	r.start()
	r.insert(event("k", "lost"))
	r.awaitCount("true", 0)
	r.forgetEvents()
	r.insert(event("k", "new"))
	r.awaitCount("true", 0)
	r.expectValues("events", "new")
}
