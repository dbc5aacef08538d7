// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

const throttleAckWait = 8 * time.Second

// throttleRig is a group with a throttle and an ack wait of throttleAckWait.
type throttleRig struct {
	*groupRig
	settings batch.GroupSettings
}

func newThrottleRig(t *testing.T, cfg Config, limits batch.Throttle, changes ...func(*batch.GroupSettings)) *throttleRig {
	r := &throttleRig{groupRig: newGroupRig(t, cfg)}
	r.create(func(s *batch.GroupSettings) {
		s.AckWait, s.Backoff, s.Throttle = uint64(throttleAckWait.Microseconds()), nil, &limits
		for _, change := range changes {
			change(s)
		}
		r.settings = *s
	})
	return r
}

func running(n uint32) batch.ThrottleLimits { return batch.ThrottleLimits{MaxRunning: n} }

func perSecond(n, burst uint32) batch.ThrottleLimits {
	return batch.ThrottleLimits{Rate: n, Period: 1_000_000, Burst: burst}
}

func (r *throttleRig) change(limits batch.Throttle) {
	r.t.Helper()
	r.settings.Throttle = &limits
	r.command(group.Command{Op: group.Update, Name: "g", Settings: &r.settings})
}

func (r *throttleRig) pushJobs(n int, key string) {
	r.t.Helper()
	records := make([]batch.Record, n)
	for i := range records {
		if key != "" {
			records[i].Key = []byte(key)
		}
	}
	r.push(records...)
}

func (r *throttleRig) worker(handlers int) *group.Consumer {
	r.t.Helper()
	c := native(group.Consumer{Credit: &unlimited{handlers: handlers}, Concurrency: handlers})
	r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
	return c
}

// pass lets time pass, and steps the core only when it asks for that. It returns the number of those timers.
func (r *throttleRig) pass(d time.Duration) (timers int) {
	r.t.Helper()
	end := r.now + d.Microseconds()
	for at := r.c.Next(); at != 0 && at <= end; at = r.c.Next() {
		r.now = max(r.now, at)
		r.step(Time{})
		timers++
	}
	r.now = end
	return timers
}

func (r *throttleRig) want(c *group.Consumer, n int) []group.Handed {
	r.t.Helper()
	got := r.take(c)
	if len(got) != n {
		r.t.Fatalf("%d deliveries, want %d: %v", len(got), n, got)
	}
	return got
}

// wantAfter checks that n deliveries arrive after a time, and none a millisecond earlier.
func (r *throttleRig) wantAfter(d time.Duration, c *group.Consumer, n int) []group.Handed {
	r.t.Helper()
	r.pass(d - time.Millisecond)
	r.want(c, 0)
	r.pass(time.Millisecond)
	return r.want(c, n)
}

func (r *throttleRig) restart() {
	r.open()
	r.step(Time{})
}

// Q25
func TestThrottleLimitsClaimsOverAllConsumers(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: running(3)})
	r.pushJobs(10, "")
	a, b := r.worker(2), r.worker(2)
	first := r.want(a, 2)
	r.want(b, 1)
	r.pass(time.Second)
	if i := r.info(); !i.Throttled || i.StalledAt != 0 || i.Held != group.HeldNot || i.Slots != 3 {
		t.Errorf("a group at its limit reports %+v", i)
	}
	r.settle(group.Ack, first[0])
	if n := len(r.take(a)) + len(r.take(b)); n != 1 {
		t.Errorf("an ack led to %d deliveries", n)
	}
}

// Q26
func TestThrottledGroupPrefetchesNothing(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: running(8)})
	r.pushJobs(10, "")
	r.want(r.worker(1), 1)
	if i := r.info(); i.Throttled || i.StalledAt != 0 {
		t.Errorf("a group that lacks only handlers reports %+v", i)
	}
	r.want(r.worker(20), 7)
}

// Q26
func TestThrottleSpacesDeliveries(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: perSecond(10, 3)})
	r.pushJobs(100, "")
	c := r.worker(100)
	first := r.want(c, 3)
	r.wantAfter(95*time.Millisecond, c, 1)
	r.settle(group.Nack, first[0])
	r.wantAfter(100*time.Millisecond, c, 1) // the retry counts too
	r.pass(5 * time.Second)
	r.want(c, 50)
}

func TestHighRateNeedsFewTimers(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: perSecond(30_000, 0)})
	r.pushJobs(4000, "")
	c := r.worker(4000)
	r.take(c)
	timers := r.pass(100 * time.Millisecond)
	if n := len(r.take(c)); n < 2850 || n > 3000 || timers > 21 {
		t.Errorf("%d deliveries with %d timers, want nearly 3,000 with 20", n, timers)
	}
}

// Q26
func TestOnlyTheLatestReleaseReturnsItsShareOfTheRate(t *testing.T) {
	for name, limits := range map[string]batch.Throttle{"group": {Group: perSecond(1, 0)}, "key": {Key: perSecond(1, 0)}} {
		t.Run(name, func(t *testing.T) {
			r := newThrottleRig(t, Config{}, limits)
			r.pushJobs(5, "k")
			r.step(&LeaveGroup{Consumer: r.worker(1), Orderly: true, Delivered: 1})
			c := r.worker(5)
			older := r.want(c, 1)[0]
			r.wantAfter(995*time.Millisecond, c, 1)
			r.settle(group.Release, older)
			r.wantAfter(time.Second, c, 1)
		})
	}
}

// Q26: a gateway joins once for each receive.
func TestRateOutlastsTheLastConsumer(t *testing.T) {
	for name, limits := range map[string]batch.Throttle{"group": {Group: perSecond(1, 0)}, "key": {Key: perSecond(1, 0)}} {
		t.Run(name, func(t *testing.T) {
			r := newThrottleRig(t, Config{}, limits)
			r.pushJobs(5, "k")
			c := r.worker(1)
			r.settle(group.Ack, r.want(c, 1)[0])
			r.step(&LeaveGroup{Consumer: c, Orderly: true})
			r.wantAfter(995*time.Millisecond, r.worker(1), 1)
		})
	}
}

func TestChangedThrottleAppliesFromTheNextDelivery(t *testing.T) {
	hourly := batch.ThrottleLimits{Rate: 1, Period: uint64(time.Hour.Microseconds())}
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: hourly, Key: hourly})
	r.pushJobs(20, "k")
	c := r.worker(10)
	held := r.want(c, 1)
	r.change(batch.Throttle{Group: perSecond(10, 0), Key: perSecond(10, 0)})
	held = append(held, r.wantAfter(95*time.Millisecond, c, 1)...)
	r.change(batch.Throttle{Key: running(1)})
	if failed := r.settle(group.Ack, held[0]); failed != nil {
		t.Errorf("a lower limit has ended a claim: %v", failed)
	}
	r.want(c, 0)
	r.change(batch.Throttle{Key: running(3)})
	r.want(c, 2)
	r.change(batch.Throttle{})
	r.want(c, 16)
}

// Q25, Q26
func TestShardsDivideTheGroupsLimits(t *testing.T) {
	for shard, slots := range []int{3, 3, 2} {
		r := newThrottleRig(t, Config{Shard: uint32(shard), Shards: 3}, batch.Throttle{Group: running(8)})
		r.pushJobs(10, "")
		c := r.worker(10)
		held := r.want(c, slots)
		r.cfg.Shards = 12
		r.c.Update(r.cfg)
		for _, h := range held {
			r.want(c, 0)
			r.settle(group.Ack, h)
		}
		r.want(c, 1)
	}
	r := newThrottleRig(t, Config{Shard: 1, Shards: 4}, batch.Throttle{Group: perSecond(20, 8), Key: perSecond(20, 8)})
	r.pushJobs(100, "k")
	c := r.worker(100)
	r.want(c, 2)
	r.pass(time.Second)
	r.want(c, 5)
}

func TestKeyAtItsLimitDelaysNoOther(t *testing.T) {
	for _, fair := range []bool{false, true} {
		for _, limits := range []batch.ThrottleLimits{running(2), perSecond(1, 2)} {
			r := newThrottleRig(t, Config{}, batch.Throttle{Key: limits}, func(s *batch.GroupSettings) { s.FairKeys = fair })
			r.pushJobs(1000, "busy")
			for i := range 20 {
				r.pushJobs(1, fmt.Sprint(i))
			}
			r.pushJobs(5, "")
			r.want(r.worker(100), 2+20+5)
			if i := r.info(); !i.Throttled || i.StalledAt != 0 {
				t.Errorf("a group with a key at its limit reports %+v", i)
			}
		}
	}
}

// Q26
func TestRetriesAndSuspectsObeyTheLimitOfTheirKey(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Key: perSecond(1, 0)}, func(s *batch.GroupSettings) { s.OrderByKey = true })
	r.pushJobs(1, "k")
	c := r.worker(5)
	r.settle(group.Nack, r.want(c, 1)[0])
	r.wantAfter(995*time.Millisecond, c, 1)
	r.step(&LeaveGroup{Consumer: c, Delivered: 2}) // it becomes a suspect
	c = r.worker(5)
	r.pushJobs(1, "other")
	r.settle(group.Ack, r.wantOffsets(c, 1)[0])
	r.wantAfter(time.Second, c, 1)
}

func TestIdleKeysAreForgotten(t *testing.T) {
	budget := group.NewBudget(1 << 30)
	r := newThrottleRig(t, Config{GroupMemory: budget}, batch.Throttle{Key: perSecond(1, 0)})
	for i := range 100 {
		r.pushJobs(1, fmt.Sprint(i))
	}
	c := r.worker(100)
	for _, h := range r.want(c, 100) {
		r.settle(group.Ack, h)
	}
	r.step(&LeaveGroup{Consumer: c, Orderly: true})
	remembered := budget.Used()
	r.pass(2 * time.Second)
	if left := budget.Used(); remembered < 100*64 || left > 200 {
		t.Errorf("100 keys took %d bytes, and %d after their time", remembered, left)
	}
}

func TestGroupWaitsIfItCannotRememberMoreKeys(t *testing.T) {
	r := newThrottleRig(t, Config{GroupMemory: group.NewBudget(1)}, batch.Throttle{Key: perSecond(1, 0)})
	c, acked := r.worker(1), 0
	work := func() {
		for got := r.take(c); len(got) > 0; got = r.take(c) {
			r.settle(group.Ack, got[0])
			acked++
		}
	}
	for i := range 300 {
		r.pushJobs(1, fmt.Sprint(i))
		work()
	}
	if acked != 256 {
		t.Errorf("%d keys ran at once without memory, want 256", acked)
	}
	r.pass(2 * time.Second)
	if work(); acked != 300 {
		t.Errorf("%d of 300 jobs have run", acked)
	}
}

// Q25
func TestSlotRestsIfItsClaimEndsWithoutItsWorkersWord(t *testing.T) {
	const notice = throttleAckWait / 8
	leave := func(ev LeaveGroup) func(*throttleRig, *group.Consumer) {
		return func(r *throttleRig, c *group.Consumer) {
			ev.Consumer = c
			r.step(&ev)
		}
	}
	then := func(first func(*throttleRig)) func(*throttleRig, *group.Consumer) {
		return func(r *throttleRig, c *group.Consumer) {
			first(r)
			r.step(&LeaveGroup{Consumer: c, Orderly: true})
		}
	}
	for name, x := range map[string]struct {
		end  func(*throttleRig, *group.Consumer)
		rest time.Duration
	}{
		"lost":       {leave(LeaveGroup{Delivered: 1}), throttleAckWait + notice},
		"dismissed":  {leave(LeaveGroup{Orderly: true, Dismissed: true, Delivered: 1}), throttleAckWait + notice},
		"timed out":  {then(func(r *throttleRig) { r.pass(throttleAckWait) }), notice},
		"seek":       {then(func(r *throttleRig) { r.command(group.Command{Op: group.Seek, Name: "g"}) }), throttleAckWait + notice},
		"own leave":  {leave(LeaveGroup{Orderly: true, Delivered: 1}), 0},
		"never sent": {leave(LeaveGroup{}), 0},
	} {
		for scope, limits := range map[string]batch.Throttle{"group": {Group: running(1)}, "key": {Key: running(1)}} {
			t.Run(name+"/"+scope, func(t *testing.T) {
				r := newThrottleRig(t, Config{}, limits)
				r.pushJobs(3, "k")
				x.end(r, r.worker(5))
				if c := r.worker(5); x.rest == 0 {
					r.want(c, 1)
				} else {
					r.wantAfter(x.rest, c, 1)
				}
			})
		}
	}
}

func TestLateNackEndsTheRestOfItsSlot(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: running(1)})
	r.pushJobs(3, "")
	lost := r.worker(1)
	job := r.want(lost, 1)[0]
	r.step(&LeaveGroup{Consumer: lost, Delivered: 1})
	c := r.worker(1)
	r.want(c, 0)
	r.settle(group.Nack, job)
	r.want(c, 1)
}

// Q25
func TestNewLeaderCountsItsSlotsAsTaken(t *testing.T) {
	for name, x := range map[string]struct {
		ackWait, pause time.Duration
		jobs, atOnce   int
	}{
		"backlog":       {ackWait: 8 * time.Second, jobs: 10, pause: 9 * time.Second},
		"long ack wait": {ackWait: time.Hour, jobs: 10, pause: time.Minute},
		"few jobs":      {ackWait: 8 * time.Second, jobs: 3, atOnce: 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newThrottleRig(t, Config{}, batch.Throttle{Group: running(4)}, func(s *batch.GroupSettings) { s.AckWait = uint64(x.ackWait.Microseconds()) })
			r.pushJobs(x.jobs, "")
			r.restart()
			if x.atOnce > 0 {
				r.want(r.worker(10), x.atOnce)
				return
			}
			c := r.worker(10)
			if !r.info().Throttled {
				t.Error("the pause is not reported")
			}
			r.wantAfter(x.pause, c, 4)
		})
	}
}

func TestNewLeaderPausesNeitherForARateNorForOtherGroupsMessages(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: perSecond(1, 2)})
	r.pushJobs(10, "")
	r.want(r.worker(10), 2)
	r.restart()
	r.want(r.worker(10), 2) // one more burst

	r = newThrottleRig(t, Config{}, batch.Throttle{Group: running(4)}, func(s *batch.GroupSettings) {
		s.Filter = &batch.KeyFilter{Keys: []string{"mine"}}
	})
	r.pushJobs(10, "other")
	r.pushJobs(1, "mine")
	r.restart()
	c := r.worker(10)
	r.pushJobs(10, "mine")
	r.want(c, 3)
}

// Q25
func TestAckFromThePreviousLeaderFreesOneSlot(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: running(4)})
	r.pushJobs(20, "")
	c := r.worker(10)
	old := r.want(c, 4)
	r.settle(group.Ack, old[3])
	r.settle(group.Nack, old[2])
	r.restart()
	c = r.worker(10)
	r.settleAt(1, group.Ack, old[3]) // the previous leader has reused the slots of these two
	r.settleAt(1, group.Nack, old[2])
	r.want(c, 0)

	r.settleAt(1, group.Ack, old[1])
	redelivered := r.want(c, 1)[0]
	if redelivered.Offset != old[2].Offset && redelivered.Offset != old[0].Offset {
		t.Fatalf("delivered %v", redelivered)
	}
	for range 2 { // refused or not, it counts once
		r.settleAt(1, group.Ack, group.Handed{Offset: redelivered.Offset, HandOut: redelivered.Offset + 1})
	}
	r.want(c, 1)

	r.restart()
	c = r.worker(10)
	r.settleAt(1, group.Ack, old[2])
	r.settleAt(1, group.Ack, old[0])
	r.want(c, 0)
}

// Q25: after a crash, the worker would repeat its ack, and free the slot of the job that took its place.
func TestSlotIsReusedOnlyAfterItsAckCommits(t *testing.T) {
	r := newThrottleRig(t, Config{Replicas: []string{"n", "o", "p"}}, batch.Throttle{Group: running(1)})
	r.pushJobs(2, "")
	c := r.worker(5)
	job := r.want(c, 1)[0]
	r.lagging = true
	r.settle(group.Ack, job)
	r.want(c, 0)
	r.step(Quorum{Length: r.c.log.length})
	r.want(c, 1)
}

func TestCheckpointAndNoteKeepTheThrottle(t *testing.T) {
	limits := batch.Throttle{Group: running(2), Key: perSecond(3, 4)}
	r := newThrottleRig(t, Config{}, limits)
	r.open()
	checkpoint, extra := r.c.Note()
	r.c = New(r.cfg)
	for _, b := range checkpoint {
		if err := r.c.Replay(b); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.c.RestoreNote(extra); err != nil {
		t.Fatal(err)
	}
	if i, _ := r.c.queue.groups.View().Info("g"); i.Settings.Throttle == nil || *i.Settings.Throttle != limits {
		t.Errorf("the throttle is %+v, want %+v", i.Settings.Throttle, limits)
	}
}

func TestBacklogOfOneKeyCanFillTheLookAhead(t *testing.T) {
	r := newThrottleRig(t, Config{GroupLimits: group.Limits{LookAhead: 8}}, batch.Throttle{Key: running(1)})
	r.pushJobs(20, "busy")
	r.pushJobs(1, "other")
	c := r.worker(5)
	for offset := range uint64(10) { // the other key waits
		r.settle(group.Ack, r.wantOffsets(c, offset)[0])
	}
	for got := r.take(c); got[len(got)-1].Offset != 20; got = r.take(c) {
		r.settle(group.Ack, got[0])
	}
}
