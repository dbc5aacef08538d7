// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// newCacheRig returns a cache with the keys "a", "busy" and "b" at the offsets 0 to 2.
func newCacheRig(t *testing.T) *groupRig {
	r := newGroupRig(t, Config{KeepNewest: true, SegmentBytes: MinSegmentBytes})
	r.step(Time{})
	for _, key := range []string{"a", "busy", "b"} {
		r.push(batch.Record{Key: []byte(key)})
	}
	return r
}

// overwrite fills some segments with values of the key "busy".
func (r *groupRig) overwrite() {
	for range 40 {
		r.push(batch.Record{Key: []byte("busy"), Value: make([]byte, 500)})
	}
}

// compactCache lets compaction run until it stops.
func (r *groupRig) compactCache() {
	for range 20 {
		r.step(Tick{Segments: r.segments()})
	}
}

// beginCompaction relocates the oldest segment's records, and returns the event that would end the compaction.
func (r *groupRig) beginCompaction() Carried {
	r.c.Step(r.now, Tick{Segments: r.segments()}, &r.eff)
	head := r.eff.Reclaim
	r.eff.Reclaim = nil
	r.carry(head)
	return Carried{Head: *head}
}

// wantRelocated requires that a new consumer gets these offsets from below the log's start.
func (r *groupRig) wantRelocated(want ...uint64) {
	r.t.Helper()
	got := slices.DeleteFunc(r.take(r.join()), func(h group.Handed) bool { return h.Offset >= r.c.log.start.Offset })
	located := func(h group.Handed, offset uint64) bool {
		return h.Offset == offset && h.Sequence >= r.c.log.start.Sequence
	}
	if !slices.EqualFunc(got, want, located) {
		r.t.Fatalf("delivered %+v below the start %+v, want the offsets %v", got, r.c.log.start, want)
	}
}

func TestCacheKeepsLiveRecordsForItsGroup(t *testing.T) {
	r := newCacheRig(t)
	r.create(nil)
	for range 3 {
		r.overwrite()
		r.compactCache()
		r.open()
		r.step(Time{})
	}
	r.wantRelocated(0, 2)
	if i := r.info(); i.Totals.Lost != 0 || i.Totals.Expired != i.Start-2 {
		t.Errorf("the group is %+v, want the overwritten records expired", i)
	}
}

func TestCacheKeepsOnlyLiveDeadLetters(t *testing.T) {
	r := newCacheRig(t)
	r.create(nil)
	c := r.join()
	for _, h := range r.take(c) {
		r.settle(group.Reject, h)
	}
	r.step(&LeaveGroup{Consumer: c, Orderly: true})
	r.overwrite()
	r.compactCache()
	if i := r.info(); i.Dead != 2 || i.Totals.Discarded != 1 || i.Totals.Lost != 0 {
		t.Errorf("the group is %+v, want two dead letters and a discarded one", i)
	}
	r.command(group.Command{Op: group.Redrive, Name: "g"})
	r.wantRelocated(0, 2)
}

func TestCachesStartAwaitsTheIndexOfItsGroups(t *testing.T) {
	r := newCacheRig(t)
	r.overwrite()
	done := r.beginCompaction()
	r.slowPlaces = true
	r.create(nil)
	r.step(done)
	r.compactCache()
	if r.c.log.start.Offset != 0 {
		t.Fatalf("the start has moved to %+v", r.c.log.start)
	}
	r.buildPlaces()
	r.compactCache()
	r.wantRelocated(0, 2)
}

func TestCachesGroupGetsCopiesOfAnUnfinishedCompaction(t *testing.T) {
	r := newCacheRig(t)
	r.create(nil)
	r.overwrite()
	r.beginCompaction()
	r.open()
	r.step(Time{})
	r.compactCache()
	r.wantRelocated(0, 2)
}

func TestCachesGroupAwaitsTheIndexOnlyIfItNeedsIt(t *testing.T) {
	r := newCacheRig(t)
	r.overwrite()
	r.compactCache()
	r.slowPlaces = true
	r.command(group.Command{Op: group.Create, Name: "g", Group: 7, Cursor: group.CursorEnd})
	c := r.join()
	r.push(batch.Record{Key: []byte("c")})
	r.wantOffsets(c, r.c.log.ceiling-1)
	r.step(&LeaveGroup{Consumer: c, Orderly: true})

	r.step(&GroupCommand{group.Command{Op: group.Reset, Name: "g", To: "reset"}})
	if err := r.got["reset"].Err; err == nil || err.Code != code.Opening {
		t.Fatalf("a reset without the index returned %v", err)
	}
	r.buildPlaces()
	r.command(group.Command{Op: group.Reset, Name: "g"})
	r.wantRelocated(0, 2)

	with := r.c.KeyBytes()
	r.command(group.Command{Op: group.Delete, Name: "g"})
	r.now += placesKept
	r.step(Time{})
	if without := r.c.KeyBytes(); without >= with {
		t.Errorf("the indexes take %d bytes with a group, and %d without", with, without)
	}
}

func TestTrimOfACacheLosesOnlyEarlierRecords(t *testing.T) {
	r := newCacheRig(t)
	r.create(nil)
	r.overwrite()
	r.compactCache()
	r.step(&TrimKeys{Offset: 1, Keys: [][]byte{[]byte("a")}, Last: true, To: "trim"})
	r.wantRelocated(2)
	if i := r.info(); i.Totals.Lost != 1 {
		t.Errorf("the group is %+v, want one lost record", i)
	}
}
