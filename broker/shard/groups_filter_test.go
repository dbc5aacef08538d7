// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func newFilterRig(t *testing.T, cfg Config) *groupRig {
	return newGroupRig(t, cfg)
}

func matching(patterns ...string) func(*batch.GroupSettings) {
	return func(s *batch.GroupSettings) { s.Filter = &batch.KeyFilter{Patterns: patterns} }
}

func settingsOf(change func(*batch.GroupSettings)) *batch.GroupSettings {
	s := batch.DefaultGroupSettings()
	change(&s)
	return &s
}

func (r *groupRig) refilter(patterns ...string) {
	r.t.Helper()
	r.command(group.Command{Op: group.Update, Name: "g", Settings: settingsOf(matching(patterns...))})
}

func (r *groupRig) ackAll(list []group.Handed) {
	for _, h := range list {
		r.settle(group.Ack, h)
	}
}

// compact lets compaction do all that it would.
func (r *groupRig) compact() {
	for range 30 {
		r.now += compactionPause.Microseconds()
		r.step(Tick{Segments: r.segments()})
	}
}

func large(key string) batch.Record { return batch.Record{Key: []byte(key), Value: make([]byte, 300)} }

// Q12
func TestMessageOfAnotherGroupCostsNoWrite(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	r.create(matching("eu/#"))
	c := r.join()
	before := len(r.log)
	r.push(keyed("us/1"), batch.Record{}, keyed("eu/1"), keyed("eu"), keyed("europe"))
	r.wantOffsets(c, 2, 3)
	if len(r.log) != before+1 {
		t.Errorf("a push appended %d batches", len(r.log)-before)
	}
	if i := r.info(); i.InFlight != 2 || i.Ready != 0 || !i.Exact || r.c.Depth() != 2 || r.c.Unmatched() != 3 {
		t.Errorf("depth %d, %d unmatched, %+v", r.c.Depth(), r.c.Unmatched(), i)
	}
}

// Q13
func TestUnmatchedMessageSurvivesCompactionForALaterGroup(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
		r.create(matching("busy"))
		c := r.join()
		r.push(keyed("late"), keyed("other"))
		for range 60 {
			r.push(large("busy"))
			r.ackAll(r.take(c))
		}
		r.compact()
		if restart {
			r.open()
			r.compact()
		}
		if start := r.c.View().Start.Offset; start < 50 || r.c.Unmatched() != 2 {
			t.Fatalf("the log starts at %d, and has %d unmatched messages", start, r.c.Unmatched())
		}
		r.command(group.Command{Op: group.Create, Name: "late", Group: 8, Settings: settingsOf(matching("late"))})
		late := native(group.Consumer{Credit: &unlimited{}})
		r.step(&JoinGroup{Group: "late", Consumer: late, To: late})
		r.wantOffsets(late, 0)
		if r.c.Unmatched() != 1 {
			t.Errorf("%d unmatched messages, want 1", r.c.Unmatched())
		}
	}
}

// Q13
func TestNewLeaderKeepsMessagesThatItHasYetToCompare(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(matching("busy"))
	c := r.join()
	r.push(keyed("late"))
	for range 60 {
		r.push(large("busy"))
		r.ackAll(r.take(c))
	}
	r.slow = true
	r.open()
	r.compact()
	r.relocate(r.c.compactor.oldestSegment(r.segments())) // while the scan for keys is in flight
	if r.c.View().Start.Offset == 0 {
		t.Fatal("the oldest segment was not compacted")
	}
	r.slow = false
	r.scan(r.waiting)
	r.command(group.Command{Op: group.Create, Name: "late", Group: 8, Settings: settingsOf(matching("late"))})
	late := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "late", Consumer: late, To: late})
	r.wantOffsets(late, 0)
}

// The first filter finds messages that were relocated while the index held no keys.
func TestFirstFilterRoutesRelocatedMessages(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(nil)
	c := r.join()
	r.push(keyed("a"), keyed("b"), batch.Record{})
	r.take(c)
	for range 60 {
		r.push(large("busy"))
		r.ackAll(r.take(c))
	}
	r.compact()
	if r.c.View().Start.Offset < 3 {
		t.Fatal("nothing was relocated")
	}
	r.command(group.Command{Op: group.Create, Name: "b", Group: 8, Settings: settingsOf(matching("b"))})
	b := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "b", Consumer: b, To: b})
	r.wantOffsets(b, 1)
}

// Q13
func TestIdleFilteredGroupsHoldNothingBack(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 16 << 10})
	for i := range 40 {
		r.command(group.Command{Op: group.Create, Name: fmt.Sprint("idle", i), Group: uint64(100 + i), Settings: settingsOf(matching(fmt.Sprint("device/", i)))})
	}
	r.create(matching("busy"))
	r.push(keyed("device/7"))
	for round := range 2 {
		c := r.join()
		for range 400 {
			r.push(large("busy"))
			r.ackAll(r.take(c))
		}
		r.compact()
		if start := r.c.View().Start.Offset; start < uint64(300+400*round) {
			t.Fatalf("round %d: the log starts at %d", round, start)
		}
		r.open()
		r.step(Time{})
		for _, i := range r.c.GroupInfos() {
			if wants := i.Name == "idle7"; i.Totals.Lost != 0 || (i.Ready == 1) != wants || i.Ready > 1 {
				t.Fatalf("after a restart: %+v", i)
			}
		}
	}
}

// Q14
func TestChangedFilterAppliesFromThePosition(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r := newFilterRig(t, Config{KeepUnsettled: true})
		r.create(matching("a"))
		r.push(keyed("b"), keyed("a"), keyed("b"), keyed("a"), keyed("b"))
		first := r.joinFew(1)
		r.wantOffsets(first, 1)
		r.refilter("b")
		r.step(&LeaveGroup{Consumer: first, Orderly: true})
		if restart {
			r.open()
		}
		c := r.join()
		r.ackAll(r.wantOffsets(c, 1, 2, 4))
		if r.c.Unmatched() != 2 {
			t.Errorf("%d unmatched messages, want offsets 0 and 3", r.c.Unmatched())
		}
		r.command(group.Command{Op: group.Update, Name: "g", Settings: settingsOf(ordered)})
		r.command(group.Command{Op: group.Seek, Name: "g"})
		r.command(group.Command{Op: group.Update, Name: "g", Settings: settingsOf(func(*batch.GroupSettings) {})})
		if got := r.take(c); len(got) == 0 || got[0].Offset != 0 || !r.info().Settings.Filter.Equal(&batch.KeyFilter{Patterns: []string{"b"}}) {
			t.Errorf("after a seek, and updates without a filter: %v, %+v", got, r.info())
		}
	}
}

func TestFilterChangeDropsNoPeriodThatHasMessages(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(matching("k0"))
	c := r.join()
	var held []group.Handed
	for i := range batch.MaxEarlierFilters + 1 {
		if i > 0 {
			r.refilter(fmt.Sprint("k", i))
		}
		r.push(keyed(fmt.Sprint("k", i)))
		held = append(held, r.take(c)...)
	}
	r.step(&GroupCommand{group.Command{ID: [16]byte{1, 1}, Op: group.Update, Name: "g", Settings: settingsOf(matching("z")), To: "update"}})
	if err := r.got["update"].Err; err == nil || err.Code != code.Conflict {
		t.Fatalf("got %v, want a conflict", err)
	}
	r.ackAll(held[:1])
	r.refilter("z")
	r.open()
	r.wantOffsets(r.join(), 1, 2, 3, 4, 5, 6, 7, 8)
}

func TestScatteredBacklogIsRoutedAsItIsConsumed(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, GroupLimits: group.Limits{Ranges: 8}})
	r.create(matching("a"))
	var want, got []uint64
	for i := range uint64(50) {
		r.push(keyed("a"), keyed("b"))
		want = append(want, 2*i)
	}
	if i := r.info(); i.Exact || i.Ranges > 8 {
		t.Errorf("an idle group has %+v", i)
	}
	c := r.join()
	for list := r.take(c); len(list) > 0; list = r.take(c) {
		for _, h := range list {
			got = append(got, h.Offset)
		}
		r.ackAll(list)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Q12: a message of another group must not expire into this group's dead letters, nor be rescheduled in it.
func TestUnroutedMessageIsLeftAlone(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	r.push(batch.Record{Key: []byte("a"), TTL: time.Second}, batch.Record{Key: []byte("b"), TTL: time.Second})
	r.slow = true
	r.create(func(s *batch.GroupSettings) { s.Filter, s.DeadExpired = &batch.KeyFilter{Keys: []string{"a"}}, true })
	routing := r.waiting
	r.slow, r.waiting = false, nil
	r.step(&GroupCommand{group.Command{ID: [16]byte{1, 1}, Op: group.Reschedule, At: r.now, Messages: []group.Message{{Offset: 1}}, To: "early"}})
	if err := r.got["early"].Err; err == nil || err.Code != code.Opening {
		t.Errorf("reschedule: got %v, want Opening", err)
	}
	pass := func() {
		r.now += 2 * group.SweepEvery
		r.step(Time{})
	}
	pass()
	r.scan(routing)
	pass()
	if i := r.info(); i.Dead != 1 || i.Ready != 0 || r.c.Unmatched() != 0 {
		t.Errorf("%d unmatched, %+v", r.c.Unmatched(), i)
	}
}

// Q15
func TestKeyLimitedConsumerGetsOnlyItsKeys(t *testing.T) {
	r := newFilterRig(t, Config{})
	join := func() (*group.Consumer, *code.Error) {
		c := native(group.Consumer{Credit: &unlimited{}, Keys: []string{"mine/#"}})
		r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
		return c, r.got[c].Err
	}
	r.create(matching("mine/+"))
	limited, err := join()
	if err != nil {
		t.Fatal(err)
	}
	r.refilter("#")
	r.push(keyed("theirs"))
	r.wantOffsets(limited)
	if len(r.gone) != 1 || limited.Err.Code != code.PermissionDenied {
		t.Fatalf("after the filter was widened: %v, %v", r.gone, limited.Err)
	}
	held := r.wantOffsets(r.join(), 0)
	r.refilter("mine/+")
	if _, err := join(); err == nil || err.Code != code.PermissionDenied {
		t.Errorf("while a message of the wider filter remains: %v", err)
	}
	r.ackAll(held)
	if _, err := join(); err != nil {
		t.Errorf("after it is settled: %v", err)
	}
}

// Q15
func TestSeekDoesNotExposeDeadLettersOfAWiderFilter(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.push(keyed("theirs"))
	r.settle(group.Reject, r.wantOffsets(r.join(), 0)[0])
	r.refilter("mine")
	r.command(group.Command{Op: group.Seek, Name: "g", Cursor: group.CursorEnd})
	c := native(group.Consumer{Credit: &unlimited{}, Keys: []string{"mine"}})
	r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
	if err := r.got[c].Err; err == nil || err.Code != code.PermissionDenied {
		t.Errorf("got %v, want PermissionDenied", err)
	}
}

// Q13
func TestGroupThatStartsAtTheEndLeavesEarlierMessagesUnmatched(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	r.push(keyed("a"))
	r.command(group.Command{Op: group.Create, Name: "g", Group: 7, Cursor: group.CursorEnd, Settings: settingsOf(matching("a"))})
	r.step(&GroupCommand{group.Command{ID: [16]byte{1, 1}, Op: group.Cancel, Offsets: []uint64{0}, To: "cancel"}})
	if err := r.got["cancel"].Err; r.c.Unmatched() != 1 || err == nil || err.Code != code.Conflict {
		t.Errorf("%d unmatched messages; cancelling one returned %v", r.c.Unmatched(), err)
	}
}

// Q12: the group has no backlog, and a message commits while a command that then fails is pending.
func TestUndoneCommandLosesNoMessageOfAFilteredGroup(t *testing.T) {
	for _, op := range []group.CommandOp{group.Reset, group.Delete} {
		r := newFilterRig(t, Config{})
		r.create(matching("a"))
		builder := batch.NewBuilder(batch.Limits{})
		if err := builder.Add(batch.Record{Key: []byte("a"), Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(0, 0, batch.None)
		if err != nil {
			t.Fatal(err)
		}
		r.c.Step(r.now, &Publish{Batch: b}, &r.eff)
		r.written()
		length := r.c.log.length
		r.c.Step(r.now, &GroupCommand{group.Command{ID: [16]byte{1, 1}, Op: op, Name: "g"}}, &r.eff)
		r.c.Step(r.now, Flushed{Length: length}, &r.eff)
		r.fail()
		r.wantOffsets(r.join(), 0)
	}
}

func TestCancellingAnUnroutedMessageWaitsForTheScan(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.push(keyed("other"))
	r.slow = true
	r.create(matching("mine"))
	cancel := func(id byte) *code.Error {
		r.step(&GroupCommand{group.Command{ID: [16]byte{9, id}, Op: group.Cancel, Name: "g", Offsets: []uint64{0}, To: "cancel"}})
		return r.got["cancel"].Err
	}
	if err := cancel(1); err == nil || err.Code != code.Opening {
		t.Fatalf("before the scan: %v", err)
	}
	r.scan(r.waiting)
	if err := cancel(2); err == nil || err.Code != code.NotFound || r.info().Totals.Cancelled != 0 {
		t.Errorf("after the scan: %v", err)
	}
}

// Q12
func TestRelocatedMessageIsNotDeliveredBeforeItIsRouted(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(nil)
	c := r.join()
	r.push(keyed("a"), keyed("b"))
	r.take(c)
	for range 60 {
		r.push(large("busy"))
		r.ackAll(r.take(c))
	}
	r.compact()
	// The group loads while the index of relocated messages is being rebuilt with their keys.
	create := group.Command{ID: [16]byte{9, 9}, Op: group.Create, Name: "b", Group: 8, Settings: settingsOf(matching("b"))}
	b := native(group.Consumer{Credit: &unlimited{}})
	r.c.Step(r.now, &GroupCommand{create}, &r.eff)
	r.step(&JoinGroup{Group: "b", Consumer: b, To: b})
	r.wantOffsets(b, 1)
}

// Q13
func TestUnfilteredGroupThatStartsAtTheEndKeepsUnmatchedMessages(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(matching("a"))
	for range 20 {
		r.push(large("b"))
	}
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8, Cursor: group.CursorEnd})
	r.compact()
	r.open()
	r.compact()
	if n := r.c.Unmatched(); n != 20 {
		t.Errorf("%d unmatched messages are kept, want 20", n)
	}
	r.push(keyed("b"), batch.Record{})
	audit := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "audit", Consumer: audit, To: audit})
	r.wantOffsets(audit, 20, 21)
}

// R8
func TestCompactionStartsOverIfTheDiskFills(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(matching("busy"))
	c := r.join()
	r.push(large("unmatched"))
	for range 40 {
		r.push(large("busy"))
	}
	r.ackAll(r.take(c))
	r.c.Step(r.now, Tick{Segments: r.segments()}, &r.eff)
	r.step(Space{Full: true})
	if err := r.got["carry"].Err; err == nil || err.Code != code.StorageFull {
		t.Errorf("an unmeasured relocation on a full disk: %v", err)
	}
	r.compact()
	if start := r.c.View().Start.Offset; start < 20 || r.c.Unmatched() != 1 {
		t.Errorf("the log starts at %d, and has %d unmatched messages", start, r.c.Unmatched())
	}
}
