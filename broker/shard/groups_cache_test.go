// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"
	"time"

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

// newOrphanRig returns a cache whose compaction has removed the claimed offset 0. Its key's newest record waits.
func newOrphanRig(t *testing.T, limits batch.Throttle, changes ...func(*batch.GroupSettings)) (*throttleRig, *group.Consumer, group.Handed) {
	changes = append(changes, func(s *batch.GroupSettings) { s.Filter = &batch.KeyFilter{Keys: []string{"a"}} })
	r := newThrottleRig(t, Config{KeepNewest: true, SegmentBytes: MinSegmentBytes}, limits, changes...)
	r.step(Time{})
	r.push(keyed("a"))
	c := r.worker(4)
	h := r.wantOffsets(c, 0)[0]
	r.push(keyed("a"))
	r.overwrite()
	r.compactCache()
	if i := r.info(); i.Totals.Expired != 1 || i.InFlight != 0 || i.Ready != 1 {
		t.Fatalf("the group is %+v, want the claimed record expired", i)
	}
	return r, c, h
}

func TestCompactionEndsNoClaim(t *testing.T) {
	const timeOut = group.Op(0)
	for _, op := range []group.Op{group.Ack, group.Nack, group.Reject, group.Release, group.Postpone, timeOut} {
		for _, limits := range []batch.Throttle{{}, {Group: running(1)}, {Key: running(1)}} {
			r, c, h := newOrphanRig(t, limits, func(s *batch.GroupSettings) { s.OrderByKey = limits == batch.Throttle{} })
			r.settings.FairKeys = true
			r.change(limits)
			for range 3 {
				r.pass(throttleAckWait - time.Second)
				tokens := []group.Token{{HandOut: h.HandOut, Offset: h.Offset}}
				r.step(&ExtendClaims{Group: 7, Generation: r.cfg.Generation, Tokens: tokens, To: "extend"})
				if a := r.got["extend"]; a.Err != nil || len(a.Failed) > 0 {
					t.Fatalf("with %+v, an extension returned %+v", limits, a)
				}
			}
			r.wantOffsets(c)
			if op == timeOut {
				r.pass(throttleAckWait + time.Second)
			} else if failed := r.settle(op, h); len(failed) > 0 {
				t.Fatalf("with %+v, operation %d was refused", limits, op)
			}
			r.settle(group.Ack, r.wantOffsets(c, 1)[0])
			r.pass(time.Minute)
			r.wantOffsets(c)
			r.open()
			if i := r.info(); i.Totals.Expired != 1 || i.Totals.Acked != 1 || i.Dead+i.Delayed != 0 {
				t.Errorf("with %+v, after operation %d the group is %+v", limits, op, i)
			}
		}
	}
}

func TestNewLeaderCountsTheJobsOfCompactedRecords(t *testing.T) {
	r, _, _ := newOrphanRig(t, batch.Throttle{Group: running(2)}, ordered)
	r.open()
	r.step(Time{})
	c := r.worker(4)
	r.wantOffsets(c)
	r.pass(throttleAckWait + time.Second)
	r.wantOffsets(c, 1)
}

func TestNewLeaderKeepsKeyOrderAfterCompaction(t *testing.T) {
	r, _, h := newOrphanRig(t, batch.Throttle{}, ordered)
	extension := group.Extension{Group: 7, Generation: r.cfg.Generation, Tokens: []group.Token{{HandOut: h.HandOut, Offset: h.Offset}}}
	r.open()
	r.step(Time{})
	c := r.worker(4)
	r.pass(throttleAckWait)
	r.wantOffsets(c)
	r.step(&ExtendClaims{Extension: extension, To: "extend"})
	if a := r.got["extend"]; len(a.Failed) != 1 || a.Failed[0].Code != code.NoLongerOwner {
		t.Fatalf("the orphan's extension returned %+v, want a refusal", a)
	}
	r.pass(throttleAckWait / 4)
	r.settle(group.Ack, r.wantOffsets(c, 1)[0])

	// No successor is outstanding, so the next leader does not pause.
	r.open()
	r.step(Time{})
	c = r.worker(4)
	r.push(keyed("a"))
	r.wantOffsets(c, r.c.log.ceiling-1)
}

func TestUncommittedCompactionKeepsTheKeyOfAnEndedClaim(t *testing.T) {
	r := newGroupRig(t, Config{KeepNewest: true, SegmentBytes: MinSegmentBytes})
	r.step(Time{})
	r.create(ordered)
	r.push(keyed("busy"))
	c := r.join()
	h := r.wantOffsets(c, 0)[0]
	r.overwrite()
	r.c.Step(r.now, r.beginCompaction(), &r.eff)
	r.c.Step(r.now, r.settling(group.Nack, 0, h), &r.eff)
	if len(r.eff.Hands) > 0 {
		t.Fatalf("delivered %+v before the compaction's commit", r.eff.Hands)
	}
	r.fail()
	r.step(Time{})
	r.wantOffsets(c, 0)
}

func TestRolledBackCompactionLeavesAnOrdinaryClaim(t *testing.T) {
	r := newGroupRig(t, Config{KeepNewest: true, SegmentBytes: MinSegmentBytes})
	r.step(Time{})
	r.create(ordered)
	r.push(keyed("busy"))
	c := r.join()
	h := r.wantOffsets(c, 0)[0]
	r.overwrite()
	r.c.Step(r.now, r.beginCompaction(), &r.eff)
	r.fail()
	r.settle(group.Release, h)
	r.wantOffsets(c, 0)
}

func TestAgeLimitEndsNoClaim(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, MaxAge: time.Second, SegmentBytes: MinSegmentBytes})
	r.create(ordered)
	r.push(keyed("busy"))
	c := r.join()
	h := r.wantOffsets(c, 0)[0]
	r.overwrite()
	r.now += 2_000_000
	r.push(keyed("busy"))
	r.step(Tick{Segments: r.segments()})
	lost := r.info().Totals.Lost
	if lost == 0 {
		t.Fatal("the age limit has deleted nothing")
	}
	r.wantOffsets(c)
	if failed := r.settle(group.Ack, h); len(failed) > 0 {
		t.Fatal("the ack was refused")
	}
	r.wantOffsets(c, lost)
}
