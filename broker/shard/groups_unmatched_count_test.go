// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

func TestUnmatchedCountIsMarkedUntilItIsFinal(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	exact := func() (is bool) {
		r.c.CountAt(r.now, func() { is = r.c.UnmatchedExact() })
		return is
	}
	wantExactly := func(n uint64) {
		t.Helper()
		if !exact() || r.c.Unmatched() != n {
			t.Fatalf("%d are unmatched, exact: %t; want exactly %d", r.c.Unmatched(), exact(), n)
		}
	}
	recount := func(after string, change func()) {
		t.Helper()
		r.slow = true
		change()
		if exact() {
			t.Fatalf("after %s, %d unmatched messages count as exact", after, r.c.Unmatched())
		}
		scans := r.waiting
		r.slow, r.waiting = false, nil
		r.scan(scans)
	}
	r.create(matching("eu"))
	r.push(keyed("us"), keyed("us"), batch.Record{Key: []byte("cn"), TTL: 10 * time.Second})
	wantExactly(3)
	recount("a group's creation", func() {
		r.command(group.Command{Op: group.Create, Name: "us", Group: 8, Settings: settingsOf(matching("us"))})
	})
	wantExactly(1)
	recount("a group's deletion", func() { r.command(group.Command{Op: group.Delete, Name: "us"}) })
	wantExactly(3)
	recount("a restart", func() {
		r.open()
		r.step(Time{})
	})
	wantExactly(3)
	recount("an expiry", func() { r.idleFor(20 * time.Second) })
	r.idleFor(time.Minute)
	wantExactly(2)
}
