// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// beginCompaction returns a compaction of the oldest segment that lacks only its end. It has relocated message 0,
// which is unmatched. Group g has acked the others, and a second group selects nothing.
func beginCompaction(t *testing.T) (*groupRig, ReclaimHead) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 4 << 10})
	r.create(matching("job"))
	r.command(group.Command{Op: group.Create, Name: "idle", Group: 8, Settings: settingsOf(matching("idle"))})
	c := r.join()
	r.push(keyed("waits"))
	for range 100 {
		r.push(large("job"))
		r.ackAll(r.take(c))
	}
	r.c.Step(r.now, Tick{Segments: r.segments()}, &r.eff)
	head := r.eff.Reclaim
	if head == nil {
		t.Fatal("no compaction begins")
	}
	r.eff.Reclaim = nil
	r.perform()
	for _, b := range r.log {
		if b.HasOffsets() && b.BaseOffset() == 0 {
			r.step(&Carry{
				Records:  []batch.Carried{{Key: []byte("waits"), Value: []byte("v"), Generation: 1, AppendTime: b.AppendTime()}},
				Sequence: []uint64{b.Sequence()},
			})
		}
	}
	return r, *head
}

// Q7
func TestCompactionKeepsWhatAGroupNeedsSinceItBegan(t *testing.T) {
	for name, changes := range map[string][]group.Command{
		"a seek":      {{Op: group.Seek, Name: "g"}},
		"a new group": {{Op: group.Delete, Name: "g"}, {Op: group.Create, Name: "g", Group: 7, Settings: settingsOf(matching("job"))}},
	} {
		t.Run(name, func(t *testing.T) {
			r, head := beginCompaction(t)
			for _, x := range changes {
				r.command(x)
			}
			r.step(Carried{Head: head})
			if i := r.info(); i.Ready+i.InFlight != 100 || i.Totals.Lost != 0 {
				t.Errorf("of 100 messages, %d are outstanding and %d are lost", i.Ready+i.InFlight, i.Totals.Lost)
			}
		})
	}
}

// Q13
func TestCompactionKeepsWhatHasBecomeUnmatchedSinceItBegan(t *testing.T) {
	r, head := beginCompaction(t)
	r.command(group.Command{Op: group.Delete, Name: "g"})
	unmatched := r.c.Unmatched()
	r.step(Carried{Head: head})
	if got := r.c.Unmatched(); unmatched != 101 || got != unmatched {
		t.Errorf("%d messages were unmatched, and now %d are", unmatched, got)
	}
}

func TestCompactionEndsDespiteAGroupThatNeedsNothingOfIt(t *testing.T) {
	r, head := beginCompaction(t)
	r.command(group.Command{Op: group.Create, Name: "late", Group: 9, Cursor: group.CursorEnd, Settings: settingsOf(matching("job"))})
	r.step(Carried{Head: head})
	if start := r.c.View().Start; start != head.To {
		t.Errorf("the log starts at %+v, want %+v", start, head.To)
	}
}

// Q14
func TestGroupThatAwaitsRoutingLosesNoCompactedOffset(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(matching("job"))
	c := r.join()
	for range 3 {
		r.push(keyed("waits"))
		for range 20 {
			r.push(large("job"))
			r.ackAll(r.take(c))
		}
	}
	r.compact()
	if start := r.c.View().Start.Offset; start <= 42 {
		t.Fatalf("the log starts at %d", start)
	}
	// The router waits for the seek's commit, so the trim finds all offsets unrouted. It deletes messages 0 and 21.
	r.c.Step(r.now, &GroupCommand{group.Command{ID: [16]byte{9, 9}, Op: group.Seek, Name: "g"}}, &r.eff)
	r.step(&Trim{Offset: 30})
	if lost := r.info().Totals.Lost; lost > 2 {
		t.Errorf("the group has lost %d messages, although only 2 were deleted", lost)
	}
}

// Q7
func TestCompactionKeepsAMessageWhoseAckIsRolledBack(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 4 << 10})
	r.create(nil)
	c := r.join()
	for range 100 {
		r.push(large("job"))
	}
	jobs := r.take(c)
	r.ackAll(jobs[1:])
	r.c.Step(r.now, Tick{Segments: r.segments()}, &r.eff)
	head := *r.eff.Reclaim
	r.eff.Reclaim = nil
	r.perform()
	r.c.Step(r.now, r.settling(group.Ack, 0, jobs[0]), &r.eff)
	if r.c.LiveMessages(head).Has(0, 0, false) {
		t.Fatal("compaction would relocate the acked message")
	}
	r.fail()
	r.step(Carried{Head: head})
	if i := r.info(); i.Ready+i.InFlight != 1 || i.Totals.Lost != 0 {
		t.Errorf("message 0 is not acked, but the group has %+v", i)
	}
}

// Q7
func TestCopyOfAnUnfinishedCompactionDoesNotBringAMessageBack(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 4 << 10})
	r.create(nil)
	r.push(keyed("waits"), keyed("copied"))
	first := r.log[len(r.log)-1]
	for range 100 {
		r.push(large("job"))
	}
	r.step(&Carry{
		Records:  []batch.Carried{{Value: []byte("v"), Offset: 1, Generation: 1, AppendTime: first.AppendTime()}},
		Sequence: []uint64{first.Sequence()},
	})
	r.failOver()
	r.ackAll(r.take(r.join())[1:])
	for i := 0; i < 5 && r.c.View().Start.Offset == 0; i++ { // only the oldest segment, so that the copy's stays
		r.step(Tick{Segments: r.segments()})
	}
	before := r.copies()
	r.failOver()
	if after := r.copies(); len(before) == 0 || !slices.Equal(after, before) {
		t.Errorf("the queue had the relocated messages %v, and has %v after a failover", before, after)
	}
}

// Q14
func TestCompactionOfDroppedMessagesDoesNotMoveAFiltersPosition(t *testing.T) {
	r := newRuleRig(t, UnmatchedDrop)
	r.create(matching("eu/#"))
	r.push(keyed("eu/0"))
	for range 60 {
		r.push(large("us"))
	}
	r.slow = true // the group's scan stays in flight
	r.open()
	r.step(Time{})
	r.relocate(r.c.compactor.oldestSegment(r.segments()))
	if start := r.c.View().Start.Offset; start < 2 {
		t.Fatalf("the log starts at %d", start)
	}
	r.slow = false
	r.scan(r.waiting)
	r.refilter("us")
	r.wantOffsets(r.join())
}
