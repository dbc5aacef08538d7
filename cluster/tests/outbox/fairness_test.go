// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"fmt"
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/outbox"
)

// fillKey inserts n rows of one key, whose values count from 1.
func (d database) fillKey(log, key string, n int) {
	d.t.Helper()
	d.exec(`INSERT INTO margay_outbox (log, key, value) SELECT $1, $2, i::text::bytea FROM generate_series(1, $3::int) i`,
		log, []byte(key), n)
}

func (r *rig) expectCounting(key string, n int) {
	r.t.Helper()
	seen := 0
	for _, rec := range records(r.t, r.client, "events") {
		if string(rec.Key) != key {
			continue
		}
		seen++
		if string(rec.Value) != fmt.Sprint(seen) {
			r.t.Fatalf("record %d of the key %s is %s", seen, key, rec.Value)
		}
	}
	if seen != n {
		r.t.Fatalf("the key %s has %d records, want %d", key, seen, n)
	}
}

func TestLockedRowHoldsUpOnlyItsKey(t *testing.T) {
	r := newRig(t)
	r.fillKey("events", "k", 3)
	r.fill("events", 1500)
	tx, err := r.db.Begin()
	must(t, err)
	defer tx.Rollback()
	_, err = tx.Exec(`UPDATE margay_outbox SET priority = 1 WHERE id IN (2, 10)`)
	must(t, err)
	relay := r.start()
	relay.awaitLog("rows wait")
	if relay.logged("row 2: another transaction has locked") == 0 {
		t.Fatal("the relay does not name the locked row")
	}
	r.awaitCount("true", 3)
	relay.awaitLog("in=200ms") // a retry
	r.expectCounting("k", 1)

	must(t, tx.Commit())
	r.awaitCount("true", 0)
	r.expectCounting("k", 3)
	if n := len(records(t, r.client, "events")); n != 1503 {
		t.Errorf("%d records, want 1503", n)
	}
}

func TestBacklogOfOneKeyDoesNotFillTheRound(t *testing.T) {
	r := newRig(t)
	r.fillKey("events", "busy", 4000)
	r.insert(event("other", "job"))
	r.pauseBefore(committing).kill()
	all := records(t, r.client, "events")
	if !slices.ContainsFunc(all, func(rec client.Record) bool { return string(rec.Key) == "other" }) {
		t.Errorf("the other key is not among the first round's %d records", len(all))
	}
	r.expectCounting("busy", len(all)-1)
}

func TestRefusedRowsDoNotFillTheRounds(t *testing.T) {
	r := newRig(t)
	_, err := r.admin.CreateCache(t.Context(), admin.CacheSpec{Name: "users", MaxKeys: new(int64(1))})
	must(t, err)
	old := outbox.Message{Log: "users", Key: []byte("old"), Value: []byte("v")}
	r.insert(old)
	r.drain()
	r.exec(`INSERT INTO margay_outbox (log, key, value) SELECT 'users', (i / 10)::text::bytea, 'v' FROM generate_series(1, 1100) i`)
	r.insert(old)
	r.start()
	r.awaitCount("key = 'old'", 0)
	r.expectCount("error IS NULL", 1100)
}
