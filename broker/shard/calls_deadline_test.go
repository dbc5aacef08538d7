// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// callWithin pushes calls to g, whose TTLs are their callers' deadlines.
func (r *groupRig) callWithin(deadlines ...time.Duration) {
	r.t.Helper()
	var records []batch.Record
	for _, d := range deadlines {
		records = append(records, batch.Record{TTL: d})
	}
	p := r.calling(time.Hour, "g", records...)
	p.Call.Deadlines = true
	r.step(p)
	if err := r.got["call"].Err; err != nil {
		r.t.Fatal(err)
	}
}

func (r *groupRig) joinAudit() *group.Consumer {
	audit := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "audit", Consumer: audit, To: audit})
	return audit
}

func TestDeadlineBindsOnlyTheGroupThatReplies(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
	began := r.now
	r.callWithin(time.Second, 0, 24*time.Hour)
	if err := r.tryCall("g", batch.Record{TTL: time.Second}); err != nil {
		t.Fatal(err)
	}
	r.open()
	r.pass(time.Second)
	r.pass(2 * time.Minute)
	if a := r.outcome(0); a.Outcome.State != batch.CallExpired {
		t.Errorf("got %+v", a.Outcome)
	}
	if h := r.wantOffsets(r.join(), 1, 2); h[0].Expires != 0 || !h[1].OfCall || h[1].Expires != began+(24*time.Hour).Microseconds() {
		t.Errorf("the group that replies got %+v", h)
	}
	if h := r.wantOffsets(r.joinAudit(), 0, 1, 2); h[2].Expires != 0 {
		t.Errorf("the other group got %+v", h)
	}
}

// Q3
func TestDeadlineOutlivesItsCall(t *testing.T) {
	replays := map[string][]group.Command{
		"seek":      {{Op: group.Seek, Name: "g"}},
		"reset":     {{Op: group.Reset, Name: "g"}},
		"new group": {{Op: group.Delete, Name: "g"}, {Op: group.Create, Name: "g", Group: 9}},
	}
	relocate := func(r *groupRig) {
		for range 20 {
			r.push(large("garbage"))
			r.command(group.Command{Op: group.Cancel, Offsets: []uint64{r.c.log.nextOffset - 1}})
		}
		if r.compact(); r.c.log.start.Offset < 4 {
			r.t.Fatal("the calls were not relocated")
		}
	}
	fillSegments := func(r *groupRig) {
		for range 20 {
			r.push(large("pending"))
		}
	}
	meanwhile := map[string][]func(*groupRig){
		"nothing":                 nil,
		"failover":                {(*groupRig).open},
		"compaction":              {relocate},
		"failover and compaction": {(*groupRig).open, relocate},
		"a later failover":        {fillSegments, (*groupRig).open},
	}
	for replay, commands := range replays {
		for name, events := range meanwhile {
			if replay == "new group" && name == "a later failover" { // the log does not have the name of the call's group
				continue
			}
			t.Run(replay+" after "+name, func(t *testing.T) {
				r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 2 << 10})
				r.create(nil)
				r.callWithin(time.Second) // its record keeps the TTL
				r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
				r.callWithin(time.Second, 24*time.Hour, 2*time.Second)
				r.command(group.Command{Op: group.Cancel, Name: "g", Offsets: []uint64{2, 3}})
				r.pass(2 * time.Minute)
				for _, event := range events {
					event(r)
					r.step(Time{})
				}
				for _, x := range commands {
					r.command(x)
				}
				calls := func(c *group.Consumer) (offsets []uint64) {
					for _, h := range r.take(c) {
						if h.Offset < 4 {
							offsets = append(offsets, h.Offset)
						}
					}
					return offsets
				}
				if got := calls(r.join()); !slices.Equal(got, []uint64{2}) {
					t.Errorf("the group that replies got the calls %v, want only 2", got)
				}
				if got := calls(r.joinAudit()); !slices.Equal(got, []uint64{1, 2, 3}) {
					t.Errorf("the other group got the calls %v, want 1 to 3", got)
				}
			})
		}
	}
}

// Q3
func TestReplayedCallKeepsItsDeadlineUnlessItIsRedriven(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
	c := r.join()
	deadline := r.now + time.Minute.Microseconds()
	r.callWithin(time.Minute)
	r.settle(group.Reject, r.take(c)[0])
	r.pass(time.Second)
	r.callWithin(time.Minute - time.Second)
	r.ackAll(r.take(c))
	r.command(group.Command{Op: group.Seek, Name: "g", Cursor: 1})
	if h := r.wantOffsets(c, 1)[0]; !h.OfCall || h.Expires != deadline {
		t.Errorf("got %+v, want the deadline %d", h, deadline)
	}
	r.pass(2 * time.Minute) // its claim ends
	r.command(group.Command{Op: group.Redrive, Name: "g"})
	r.wantOffsets(c, 0)
}

// Q1: the message that takes the offset of a lost call must not inherit its deadline.
func TestDeadlineOfARolledBackCallIsForgotten(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8})
	p := r.calling(time.Hour, "g", batch.Record{TTL: time.Second})
	p.Call.Deadlines = true
	r.c.Step(r.now, p, &r.eff)
	r.fail()
	r.push(batch.Record{})
	r.pass(time.Minute)
	r.wantOffsets(r.join(), 0)
}

func TestPermanentGroupRepliesBeforeATemporaryOne(t *testing.T) {
	r := newFilterRig(t, Config{})
	id := uint64(10)
	create := func(name string, temporary bool, patterns ...string) {
		settings := batch.DefaultGroupSettings()
		if temporary {
			settings.DeleteAfter = new(uint64(time.Hour.Microseconds()))
		}
		if len(patterns) > 0 {
			matching(patterns...)(&settings)
		}
		id++
		r.command(group.Command{Op: group.Create, Name: name, Group: id, Settings: &settings})
	}
	wantRefusal := func(groups string) {
		t.Helper()
		err := r.tryCall("", keyed("a"))
		if err == nil || err.Details.Subcode != code.SeveralGroups || !strings.Contains(err.Message, "several groups would receive it ("+groups+")") {
			t.Errorf("got %v, want a refusal that names %s", err, groups)
		}
	}
	create("tap2", true)
	r.call(keyed("a")) // a temporary group replies if it is alone
	create("tap1", true, "a", "#")
	wantRefusal(`"tap1", "tap2"`)
	for i := range 10 {
		create(fmt.Sprint("watch", i), true)
	}
	wantRefusal(`"tap2", "watch0", "watch1", "watch2", "watch3" and more`)

	r.create(nil)
	c := r.join()
	r.ackAll(r.take(c))
	p := r.calling(time.Hour, "", batch.Record{Key: []byte("a"), TTL: time.Second})
	p.Call.Deadlines = true
	if r.step(p); r.got["call"].Err != nil {
		t.Fatal(r.got["call"].Err)
	}
	r.reply(r.wantOffsets(c, 1)[0], "permanent")
	r.wantReply(1, "permanent")
	r.pass(time.Second)
	tap := native(group.Consumer{Credit: &unlimited{}})
	r.step(&JoinGroup{Group: "tap2", Consumer: tap, To: tap})
	r.wantOffsets(tap, 0, 1) // the deadline does not bind it

	create("audit", false, "a")
	wantRefusal(`"audit", "g"`)
}

// Q3
func TestCallIsNotDeliveredAfterItsDeadline(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8}) // so that the records lose their TTLs
	c := r.join()
	r.callWithin(time.Second, time.Second, time.Second)
	h := r.take(c)
	r.pass(time.Second) // the claims keep them from expiring
	r.settle(group.Release, h[0])
	r.wantOffsets(c)
	r.reply(h[1], "late")
	r.wantReply(1, "late")
	r.open()
	r.wantOffsets(r.join())
	for _, offset := range []uint64{0, 2} {
		if a := r.outcome(offset); a.Outcome.State != batch.CallExpired {
			t.Errorf("call %d: got %+v", offset, a.Outcome)
		}
	}
}

// Q3: the join and the deadline meet in one turn, before the call's timer has settled it.
func TestPlainRangeDoesNotDeliverACallAfterItsDeadline(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.command(group.Command{Op: group.Create, Name: "audit", Group: 8}) // so that the records lose their TTLs
	c := r.join()
	r.command(group.Command{Op: group.Pause, Name: "g"})
	r.push(batch.Record{})
	r.callWithin(time.Second, time.Hour)
	r.push(batch.Record{}, batch.Record{})
	r.now += time.Second.Microseconds()
	r.command(group.Command{Op: group.Resume, Name: "g"})
	if h := r.wantOffsets(c, 0, 2, 3, 4); !h[1].OfCall {
		t.Errorf("got %+v", h)
	}
}
