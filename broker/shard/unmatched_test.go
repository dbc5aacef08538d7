// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func newRuleRig(t *testing.T, rule Unmatched) *groupRig {
	return newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10, Unmatched: rule})
}

func (r *groupRig) setRule(rule Unmatched) {
	r.cfg.Unmatched = rule
	r.c.Update(r.cfg)
}

func (r *groupRig) tryPush(records ...batch.Record) Answer {
	r.step(&Publish{Batch: r.build(records...), To: "push"})
	return r.got["push"]
}

// laterGroup creates a group without a filter, and returns a consumer of it.
func (r *groupRig) laterGroup() *group.Consumer {
	r.t.Helper()
	r.command(group.Command{Op: group.Create, Name: "later", Group: 8})
	c := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "later", Consumer: c, To: c})
	return c
}

func (r *groupRig) wantDropped(want uint64) {
	r.t.Helper()
	if got := r.c.Dropped(); got != want {
		r.t.Fatalf("%d messages count as dropped, want %d", got, want)
	}
}

func (r *groupRig) storedBytes() (n int) {
	for _, b := range r.log {
		n += b.Size()
	}
	return n
}

// Q21
func TestRefusalNamesTheFirstUnmatchedRecord(t *testing.T) {
	r := newRuleRig(t, UnmatchedRefuse)
	if err := r.tryPush(keyed("eu/1")).Err; err == nil || !strings.Contains(err.Message, "no group yet") {
		t.Errorf("without groups: %v", err)
	}
	r.create(matching("eu/#"))
	for _, tc := range []struct {
		records []batch.Record
		index   uint64
		names   string
	}{
		{[]batch.Record{keyed("us/1")}, 0, `"us/1"`},
		{[]batch.Record{{}}, 0, "without a key"},
		{[]batch.Record{keyed("eu/1"), keyed("us/1"), keyed("us/2")}, 1, `"us/1"`},
		{[]batch.Record{keyed("us/1"), keyed("us/2"), keyed("eu/1")}, 0, `"us/1"`},
		{[]batch.Record{keyed("us/1"), keyed("eu/1"), keyed("us/2")}, 0, `"us/1"`},
		{[]batch.Record{keyed("us/1"), keyed("us/2")}, 2, "any other of the 2"},
	} {
		err := r.tryPush(tc.records...).Err
		if err == nil {
			t.Fatalf("%v was stored", tc.records)
		}
		index, has := err.Details.Get(code.DetailIndex)
		if err.Code != code.NotFound || !has || index != tc.index || !strings.Contains(err.Message, tc.names) {
			t.Errorf("got %v at index %d, want %s at %d", err, index, tc.names, tc.index)
		}
	}
	r.push(keyed("eu/1"))
	r.wantOffsets(r.join(), 0)
}

// Q21
func TestDroppedMessageReachesNoLaterGroup(t *testing.T) {
	for name, between := range map[string]func(*groupRig){
		"at once":    func(*groupRig) {},
		"replay":     (*groupRig).open,
		"new rule":   func(r *groupRig) { r.setRule(UnmatchedKeep) },
		"checkpoint": func(r *groupRig) { r.c.Roll(r.now, 0, &r.eff); r.perform(); r.open() },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuleRig(t, UnmatchedDrop)
			r.push(keyed("eu/0")) // there is no group yet
			r.create(matching("eu/#"))
			r.push(keyed("us/1"), keyed("eu/2"), batch.Record{}, batch.Record{Key: []byte("us/4"), Delay: time.Second}, keyed("eu/5"))
			between(r)
			r.wantDropped(4)
			r.now += time.Minute.Microseconds()
			later := r.laterGroup()
			r.wantOffsets(later, 2, 5)
			r.command(group.Command{Op: group.Reset, Name: "later"})
			r.wantOffsets(later, 2, 5)
			r.refilter("#")
			r.command(group.Command{Op: group.Seek, Name: "g"})
			r.wantOffsets(r.join(), 2, 5)
			r.push(keyed("us/6"))
			r.wantOffsets(later, 6)
			r.wantDropped(4)
			if r.c.Unmatched() != 0 || r.c.Depth() != 3 {
				t.Errorf("%d unmatched, and a depth of %d", r.c.Unmatched(), r.c.Depth())
			}
		})
	}
}

// Q22
func TestRuleDeletesNoStoredMessage(t *testing.T) {
	r := newRuleRig(t, UnmatchedKeep)
	r.create(matching("eu/#"))
	r.push(keyed("kept"), keyed("eu/left"))
	r.setRule(UnmatchedDrop)
	r.command(group.Command{Op: group.Delete, Name: "g"})
	for range 60 {
		r.push(large("dropped"))
	}
	r.compact()
	if r.storedBytes() > 4<<10 || r.c.Depth() != 2 {
		t.Errorf("the log has %d bytes, and a depth of %d", r.storedBytes(), r.c.Depth())
	}
	r.open()
	r.wantDropped(60)
	r.step(Time{})
	r.wantOffsets(r.laterGroup(), 0, 1)
}

// Q21
func TestCompactionFreesDroppedMessagesThatAreNotRoutedYet(t *testing.T) {
	r := newRuleRig(t, UnmatchedDrop)
	r.create(matching("eu/#"))
	r.push(keyed("eu/0"))
	for range 60 {
		r.push(large("us"))
	}
	r.slow = true // the group's scan stays in flight
	r.open()
	r.step(Time{})
	segments := r.segments()
	r.relocate(&ReclaimHead{From: r.c.log.start, To: LogStart{segments[2].BaseSequence, segments[2].BaseOffset}})
	if start := r.c.View().Start.Offset; start < 2 || r.info().Totals.Lost != 0 {
		t.Fatalf("the log starts at %d: %+v", start, r.info().Totals)
	}
	r.slow = false
	r.open()
	r.compact()
	if r.storedBytes() > 8<<10 {
		t.Errorf("the log has %d bytes", r.storedBytes())
	}
	r.wantDropped(60)
	r.wantOffsets(r.laterGroup(), 0)
}

// Q21
func TestRetryGetsItsFirstResultWhateverTheRule(t *testing.T) {
	r := newRuleRig(t, UnmatchedDrop)
	once := batch.Record{Key: []byte("us"), Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte("id")}}}
	r.push(once)
	for _, rule := range []Unmatched{UnmatchedDrop, UnmatchedRefuse, UnmatchedKeep} {
		r.setRule(rule)
		if a := r.tryPush(once); a.Err != nil || !a.Ack.Duplicate {
			t.Errorf("rule %d: %+v", rule, a)
		}
	}
	r.wantDropped(1)
}

// Q22
func TestFailedWriteDropsNothing(t *testing.T) {
	r := newRuleRig(t, UnmatchedDrop)
	r.create(matching("eu/#"))
	r.c.Step(r.now, &Publish{Batch: r.build(keyed("us"))}, &r.eff)
	r.wantDropped(0)
	r.eff.Append = r.eff.Append[:1] // only the announcement is written
	r.written()
	r.fail()
	r.setRule(UnmatchedKeep)
	r.push(keyed("us"))
	r.wantDropped(0)
	r.open()
	r.wantDropped(0)
	r.wantOffsets(r.laterGroup(), 0)
}

// Q22
func TestUncommittedGroupKeepsItsMessages(t *testing.T) {
	r := newRuleRig(t, UnmatchedDrop)
	create := group.Command{ID: [16]byte{9}, Op: group.Create, Name: "g", Group: 7, Settings: settingsOf(matching("eu/#"))}
	r.c.Step(r.now, &GroupCommand{create}, &r.eff)
	r.push(keyed("eu/0"), keyed("us/1"))
	r.wantDropped(1)
	r.wantOffsets(r.join(), 0)
}

func TestTickWithoutAGroupIsDroppedButNotRefused(t *testing.T) {
	for rule, dropped := range map[Unmatched]uint64{UnmatchedRefuse: 0, UnmatchedDrop: 1} {
		r := newRuleRig(t, rule)
		every := batch.ScheduleSettings{Every: uint64(time.Minute.Microseconds()), Value: []byte("v")}
		r.step(&ChangeSchedule{Op: ScheduleCreate, Name: "s", Settings: every, Producer: 5, To: "schedule"})
		r.now += 61 * time.Second.Microseconds()
		r.step(Time{})
		r.open()
		r.step(Time{})
		r.wantDropped(dropped)
		if got := r.c.View().Ceiling; got != 1 || r.c.Depth() != 1-dropped {
			t.Errorf("rule %d: %d ticks, and a depth of %d", rule, got, r.c.Depth())
		}
	}
}

// Q21
func TestUnmatchedKeyFailsOnlyItsOwnIndependentRecord(t *testing.T) {
	r := newRuleRig(t, UnmatchedRefuse)
	r.cfg.SharedIDs = true
	r.c.Update(r.cfg)
	r.create(matching("eu/#"))
	r.step(&Publish{Batch: r.build(keyed("us/1"), keyed("eu/1"), batch.Record{}), Independent: true, To: "push"})
	want := []Loser{{Record: 0, Fate: batch.FateUnmatched}, {Record: 2, Fate: batch.FateUnmatched}}
	if a := r.got["push"]; a.Err != nil || a.Ack.Count != 1 || !slices.Equal(a.Ack.Losers, want) {
		t.Errorf("the response is %+v, %v", a.Ack, a.Err)
	}

	// A client would take listed records out of the batch, although they may be duplicates.
	early := &Publish{Independent: true, Previous: 1, To: "early"}
	b := batch.NewBuilder(batch.Limits{})
	_ = b.Add(keyed("us/1"))
	early.Batch, _ = b.Build(7, 2, batch.None)
	r.step(early)
	if err := r.got["early"].Err; err == nil || err.Code != code.ProducerUnknown || !err.Details.Refused.Empty() {
		t.Errorf("a batch that is out of order got %+v", err)
	}
}

// The deletion of the group that would select the record may be rolled back.
func TestUnmatchedLoserWaitsForPendingGroups(t *testing.T) {
	r := newRuleRig(t, UnmatchedRefuse)
	r.cfg.SharedIDs = true
	r.c.Update(r.cfg)
	r.create(matching("eu/#"))
	var eff Effects
	r.c.Step(r.now, &GroupCommand{ID: [16]byte{0xff}, Op: group.Delete, Name: "g", To: "delete"}, &eff)
	r.c.Step(r.now, &Publish{Batch: r.build(keyed("eu/1")), Independent: true, To: "push"}, &eff)
	if len(eff.Answers) > 0 {
		t.Fatalf("before the commit, the responses are %+v", eff.Answers)
	}
	r.c.Step(r.now, Flushed{Length: r.c.log.length}, &eff)
	if a := eff.Answers[len(eff.Answers)-1]; a.To != "push" || a.Ack.Refusal == nil || a.Ack.Losers[0].Fate != batch.FateUnmatched {
		t.Errorf("the last response is %+v", a)
	}
}
