// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestRetriesShareAnEntryAndHideNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		for range 15 {
			b.Begin(trim("/a", 0, 1))(code.StorageFull)
			b.Begin(trim("/a", 1, 2))(code.StorageFull)
			time.Sleep(time.Second)
		}
		b.run(trim("/a", 0, 1))
		b.expect(time.Second,
			"acme/ann trim-records /a storage_full shards=0-1 before=1,2 x15",
			"acme/ann trim-records /a ok shards=0 before=1")
	})
}

func TestSummaryCountsOnlyOneResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		for _, err := range slices.Concat(make([]error, 12), []error{code.Timeout, code.OutOfRange, nil}) {
			b.Begin(trim("/a", 0, 1))(err)
			time.Sleep(time.Second)
		}
		const ok = "acme/ann trim-records /a ok shards=0 before=1"
		want := append(slices.Repeat([]string{ok}, 10),
			"acme/ann trim-records /a outcome_unknown shards=0 before=1",
			"acme/ann trim-records /a out_of_range shards=0 before=1")
		b.expect(0, want...)
		b.expect(time.Hour, append(want, ok+" x3")...)
	})
}

func TestCountedCommandsCostNoFlushAndNoSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flushes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}}
		b := start(t, newDisk(t), &plane{}, 0, flushes)
		for range 3000 {
			b.run(trim("/a", 0, 1))
		}
		const ok = "acme/ann trim-records /a ok shards=0 before=1"
		b.expect(2*time.Hour, append(slices.Repeat([]string{ok}, 10), ok+" x2990")...)
		if flushes.Seen() > 20 {
			t.Errorf("the commands took %d flushes", flushes.Seen())
		}
	})
}

func TestCommandsWithDifferentSettingsAreNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		var want []string
		for i := range 15 {
			c := trim("/s", 0, 0)
			c.Action, c.HasShard, c.Detail = audit.DeleteSchemaVersion, false, fmt.Sprint("version=", i)
			b.run(c)
			time.Sleep(time.Second)
			want = append(want, "acme/ann delete-schema-version /s ok "+c.Detail)
		}
		b.expect(0, want...)
	})
}

func TestCommandsThatChangeNothingDisplaceNoOthers(t *testing.T) {
	for callers, most := range map[int]int{1: 12, 500: 102} {
		synctest.Test(t, func(t *testing.T) {
			const commands = 6000 // more than the spool holds
			b := start(t, newDisk(t), &plane{}, 0)
			for i := range commands {
				c := trim(fmt.Sprint("/cursors/", i), 0, 0)
				c.Action, c.Actor = audit.DeleteCursor, fmt.Sprint("rival/", i%callers)
				b.Begin(c)(code.NotFound)
			}
			b.run(trim("/a", 0, 1))
			time.Sleep(2 * time.Hour)
			entries, counted := b.plane.stored(), 0
			for _, e := range entries {
				if e.Result == "not_found" {
					counted += 1 + e.Repeats
				}
			}
			hasTrim := slices.ContainsFunc(entries, func(e control.AuditEntry) bool { return e.Action == audit.Trim })
			if len(entries) > most || counted != commands || !hasTrim {
				t.Errorf("%d callers: %d entries count %d refusals; the trim has one: %v", callers, len(entries), counted, hasTrim)
			}
		})
	}
}

func TestStopForwardsMoreThanOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, newDisk(t), &plane{}, 0)
		for i := range audit.MaxBatch + 1 {
			b.run(trim(fmt.Sprint("/", i), 0, 1))
		}
		b.stop()
		if n := len(b.plane.stored()); n != audit.MaxBatch+1 {
			t.Errorf("the control plane has %d entries", n)
		}
	})
}
