// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	lifetime = 30 * time.Second
	// lifetimeSlack is the most by which a deletion may be late.
	lifetimeSlack = 3 * time.Second
)

func deletedAfter(d time.Duration) func(*batch.GroupSettings) {
	return func(s *batch.GroupSettings) { s.DeleteAfter = new(uint64(d.Microseconds())) }
}

func newTemporaryRig(t *testing.T) *groupRig {
	r := newRuleRig(t, UnmatchedKeep)
	r.create(deletedAfter(lifetime))
	return r
}

// live lets time pass as for a healthy leader, which serves each timer when it is due.
func (r *groupRig) live(d time.Duration) {
	end := r.now + d.Microseconds()
	for at := r.c.Next(); at != 0 && at <= end; at = r.c.Next() {
		r.now = max(r.now, at)
		r.step(Time{})
	}
	r.now = end
}

// wantDeletedIn checks that the group lasts for d, and not much longer.
func (r *groupRig) wantDeletedIn(d time.Duration) {
	r.t.Helper()
	r.live(d - time.Millisecond)
	if r.c.View().Groups != 1 {
		r.t.Fatalf("the group was deleted within %v", d)
	}
	r.live(lifetimeSlack)
	if r.c.View().Groups != 0 {
		r.t.Fatalf("the group outlasts %v", d+lifetimeSlack)
	}
}

// Q23
func TestTemporaryGroupIsDeletedByAnEntry(t *testing.T) {
	r := newTemporaryRig(t)
	r.call(keyed("k"))
	r.wantDeletedIn(lifetime)
	r.open()
	if a := r.outcome(0); r.c.View().Groups != 0 || a.Err != nil || a.Outcome.State != batch.CallCancelled {
		t.Errorf("after a replay: %d groups, and the call has %+v", r.c.View().Groups, a)
	}
}

// Q23
func TestUseRestartsTheCountOfATemporaryGroup(t *testing.T) {
	leave := func(r *groupRig, c *group.Consumer) { r.step(&LeaveGroup{Consumer: c, Orderly: true}) }
	for name, use := range map[string]func(*groupRig){
		"a brief consumer": func(r *groupRig) { leave(r, r.join()) },
		"a long consumer": func(r *groupRig) {
			c := r.join()
			r.live(10*lifetime + time.Second/2)
			leave(r, c)
		},
		"a declaration": func(r *groupRig) { r.create(deletedAfter(lifetime)) },
		"an update that omits the setting": func(r *groupRig) {
			r.command(group.Command{Op: group.Update, Name: "g", Settings: settingsOf(ordered)})
		},
		"a pause": func(r *groupRig) {
			r.command(group.Command{Op: group.Pause, Name: "g"})
			r.live(10 * lifetime)
			r.command(group.Command{Op: group.Resume, Name: "g"})
		},
		"a new leader": func(r *groupRig) {
			r.now += time.Hour.Microseconds()
			r.open()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTemporaryRig(t)
			r.live(lifetime - time.Second/2)
			use(r)
			r.wantDeletedIn(lifetime)
		})
	}
}

func TestRefusedConsumerDoesNotKeepATemporaryGroup(t *testing.T) {
	r := newTemporaryRig(t)
	r.live(lifetime / 2)
	r.step(&LeaveGroup{Consumer: r.join(), Orderly: true, Refused: true})
	r.wantDeletedIn(lifetime / 2)
}

// Q23
func TestTimeInWhichNoConsumerCouldJoinDoesNotCount(t *testing.T) {
	for name, interrupt := range map[string]func(*groupRig){
		"a stall or a jump of the clock": func(r *groupRig) {
			r.now += time.Hour.Microseconds()
			r.step(Time{})
		},
		"a stall that the leader reports": func(r *groupRig) {
			for range 10 {
				r.c.SkipStall(r.now, 2*time.Second.Microseconds(), &r.eff)
				r.live(time.Second)
			}
			r.c.SkipStall(r.now, 2*time.Second.Microseconds(), &r.eff)
		},
		"the read-only mode": func(r *groupRig) {
			r.step(ReadOnly{Refusal: code.New(code.ReadOnly, "read-only")})
			r.live(time.Hour)
			r.step(ReadOnly{})
		},
		"no majority": func(r *groupRig) {
			r.c.Step(r.now, &Publish{Batch: r.build(keyed("k"))}, &r.eff)
			r.c.Step(r.now, Stalled{Err: code.New(code.OutcomeUnknown, "no majority")}, &r.eff)
			for range 100 {
				r.now += time.Second.Microseconds()
				r.c.Step(r.now, Time{}, &r.eff)
			}
			r.perform()
		},
	} {
		// After an interruption, clients need a while to return.
		for before, left := range map[time.Duration]time.Duration{lifetime / 2: lifetime / 2, lifetime - time.Second: 5 * time.Second} {
			t.Run(name+" after "+before.String(), func(t *testing.T) {
				r := newTemporaryRig(t)
				r.live(before)
				interrupt(r)
				r.wantDeletedIn(left)
			})
		}
	}
}

// Q23
func TestConsumerThatAStallHasDisconnectedGetsTimeToReturn(t *testing.T) {
	r := newRuleRig(t, UnmatchedKeep)
	r.create(deletedAfter(time.Second))
	c := r.join()
	r.live(time.Minute)
	r.now += time.Minute.Microseconds()
	r.step(Time{})
	r.step(&LeaveGroup{Consumer: c})
	r.wantDeletedIn(4 * time.Second)
}

func TestUpdateMakesAGroupPermanentOrTemporary(t *testing.T) {
	r := newTemporaryRig(t)
	r.command(group.Command{Op: group.Update, Name: "g", Settings: settingsOf(deletedAfter(0))})
	r.live(10 * lifetime)
	if i := r.info(); i.Name != "g" || i.Settings.DeleteAfter != nil || r.c.Next() != 0 {
		t.Fatalf("got %+v, and a timer at %d", i, r.c.Next())
	}
	r.command(group.Command{Op: group.Update, Name: "g", Settings: settingsOf(deletedAfter(time.Second))})
	r.wantDeletedIn(time.Second)
}

// Q23
func TestDeletionIsReportedOnlyIfItCommits(t *testing.T) {
	r := newTemporaryRig(t)
	r.push(keyed("k"))
	appendDeletion := func() {
		for r.c.View().Groups == 1 {
			r.now = max(r.now, r.c.Next())
			r.c.Step(r.now, Time{}, &r.eff)
		}
	}
	appendDeletion()
	r.eff.Append = nil
	r.c.Step(r.now, WriteFailed{Err: code.New(code.StorageFull, "full")}, &r.eff)
	if len(r.eff.Abandoned) != 0 || r.c.View().Groups != 1 {
		t.Fatalf("after a rollback: %d groups, and the report %+v", r.c.View().Groups, r.eff.Abandoned)
	}
	appendDeletion()
	r.written()
	r.c.Step(r.now, Flushed{Length: r.c.log.length}, &r.eff)
	want := group.Abandoned{Name: "g", After: lifetime.Microseconds(), Backlog: 1}
	if len(r.eff.Abandoned) != 1 || r.eff.Abandoned[0] != want {
		t.Errorf("reported %+v, want %+v", r.eff.Abandoned, want)
	}
}
