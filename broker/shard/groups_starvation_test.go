// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

func TestUrgentJobOvertakesAnOldBacklog(t *testing.T) {
	for seconds := 62; seconds < 72; seconds++ {
		r := newThrottleRig(t, Config{}, batch.Throttle{Group: perSecond(10, 0)})
		r.pushJobs(10_000, "")
		r.pass(time.Duration(seconds) * time.Second)
		c := r.worker(100)
		r.pass(time.Duration(seconds-62) * 100 * time.Millisecond)
		r.take(c)
		r.push(batch.Record{Priority: 9})
		r.pass(200 * time.Millisecond)
		got := r.want(c, 2)
		if got[0].Offset != 10_000 && got[1].Offset != 10_000 {
			t.Fatalf("the next deliveries are %v", got)
		}
	}
}

func TestOverdueBacklogGetsAQuarterOfOneDelivery(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(make([]batch.Record, 1000)...)
	r.now += 2 * time.Minute.Microseconds()
	r.push(slices.Repeat([]batch.Record{{Priority: 9}}, 1000)...)
	c := native(group.Consumer{Credit: &bounded{200}})
	r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
	old := slices.DeleteFunc(r.take(c), func(h group.Handed) bool { return h.Offset >= 1000 })
	if len(old) < 48 || len(old) > 52 {
		t.Errorf("%d of 200 deliveries are overdue, want 50", len(old))
	}
}

// The workers act in a fixed cycle, with which a fixed cycle of priorities could fall in step.
func TestNoPriorityOfAnyKeyStarves(t *testing.T) {
	const jobsOfAKey, window = 200, 150 // an overdue priority should get an eighth of a key's jobs
	priorities := []uint8{0, 4, 9}
	for seed := range uint64(32) {
		rng := rand.New(rand.NewPCG(seed, 0))
		keys, keepEvery := 1+rng.IntN(8), 1+rng.IntN(4)
		rejoins := rng.IntN(2) == 0 // as a gateway does for each receive
		r := newThrottleRig(t, Config{}, batch.Throttle{Key: running(1)})
		var jobs []batch.Record
		for _, priority := range priorities {
			first := len(jobs)
			for i := range keys * (jobsOfAKey + 1) {
				jobs = append(jobs, batch.Record{Key: fmt.Append(nil, i%keys), Priority: priority})
			}
			r.push(jobs[first:]...)
			r.pass(2 * time.Minute)
		}
		ranAs := map[string]int{} // the latest position among its key's jobs, by key and priority
		kind := func(job batch.Record) string { return fmt.Sprintf("priority %d of key %s", job.Priority, job.Key) }
		c := r.worker(keys)
		for round := range jobsOfAKey * keepEvery {
			for _, h := range r.want(c, keys) {
				if round%keepEvery != 0 { // a nearer broker has taken the handler
					r.settle(group.Release, h)
					continue
				}
				ranAs[kind(jobs[h.Offset])] = round / keepEvery
				r.settle(group.Ack, h)
			}
			if rejoins && round%20 == 0 {
				r.step(&LeaveGroup{Consumer: c, Orderly: true})
				c = r.worker(keys)
			}
		}
		for i := range jobs {
			if latest := ranAs[kind(jobs[i])]; latest < jobsOfAKey-window {
				t.Fatalf("seed %d: %s has not run since job %d of %d", seed, kind(jobs[i]), latest, jobsOfAKey)
			}
		}
	}
}

// Q25
func TestLoweredLimitHoldsThroughAChangeOfLeader(t *testing.T) {
	lower := func(r *throttleRig) { r.change(batch.Throttle{Group: running(2)}) }
	grow := func(r *throttleRig) {
		r.cfg.Shards = 4
		r.c.Update(r.cfg)
		r.step(Time{})
	}
	for name, x := range map[string]struct {
		before batch.Throttle
		limit  func(*throttleRig)
	}{
		"lowered": {batch.Throttle{Group: running(8)}, lower},
		"added":   {batch.Throttle{Key: running(1)}, lower},
		"divided": {batch.Throttle{Group: running(8)}, grow},
	} {
		for _, jobTime := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(name, "/", jobTime), func(t *testing.T) {
				r := newThrottleRig(t, Config{}, x.before)
				r.pushJobs(20, "")
				jobs := r.want(r.worker(8), 8)
				r.pass(time.Second)
				x.limit(r)
				r.keepRunning(jobs, jobTime)
				r.restart()
				c := r.worker(8)
				r.settleAt(1, group.Ack, jobs[0])
				r.settleAt(1, group.Ack, jobs[1])
				r.wantAfter(throttleAckWait*9/8, c, 2)
			})
		}
	}
}

// keepRunning lets time pass, and extends the claims of jobs.
func (r *throttleRig) keepRunning(jobs []group.Handed, d time.Duration) {
	r.t.Helper()
	x := group.Extension{Group: 7, Generation: r.cfg.Generation}
	for _, h := range jobs {
		x.Tokens = append(x.Tokens, group.Token{HandOut: h.HandOut, Offset: h.Offset})
	}
	for range d / (throttleAckWait / 2) {
		r.pass(throttleAckWait / 2)
		r.step(&ExtendClaims{Extension: x})
	}
}

// Q25
func TestLimitThatIsAddedAfterAChangeOfLeaderCountsEarlierJobs(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{})
	r.pushJobs(8, "")
	jobs := r.want(r.worker(8), 8)
	r.restart()
	r.change(batch.Throttle{Group: running(2)})
	c := r.worker(8)
	for _, h := range jobs[:7] {
		r.want(c, 0)
		r.settleAt(1, group.Ack, h)
	}
	r.want(c, 1)
}

func TestAckFreesAnInheritedSlotOnceTheLimitHasHeldForLong(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Group: running(8)})
	r.pass(time.Second)
	r.change(batch.Throttle{Group: running(2)})
	r.pushJobs(20, "")
	jobs := r.want(r.worker(8), 2)
	stored := len(r.log)
	r.keepRunning(jobs, 10*time.Minute)
	if len(r.log) != stored {
		t.Errorf("a group within its limit has appended %d batches", len(r.log)-stored)
	}
	r.restart()
	c := r.worker(8)
	r.settleAt(1, group.Ack, jobs[0])
	r.want(c, 1)
}

func TestGroupReportsThatWaitingKeysFillItsMemory(t *testing.T) {
	for name, cfg := range map[string]Config{
		"memory":     {GroupMemory: group.NewBudget(1)},
		"look-ahead": {GroupLimits: group.Limits{LookAhead: 256}},
	} {
		for _, ordered := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/ordered=", ordered), func(t *testing.T) {
				limits := batch.Throttle{Key: running(1)}
				if ordered {
					limits = batch.Throttle{}
				}
				r := newThrottleRig(t, cfg, limits, func(s *batch.GroupSettings) { s.OrderByKey = ordered })
				r.pushJobs(1000, "busy")
				r.pushJobs(1, "other")
				c := r.worker(5)
				for {
					got := r.take(c)
					reached := got[len(got)-1].Offset == 1000
					if held := r.info().Held; (held == group.HeldKeys) == reached {
						t.Fatalf("the reason is %d after the deliveries %v", held, got)
					}
					if reached {
						return
					}
					r.settle(group.Ack, got[0])
				}
			})
		}
	}
}

func TestBacklogThatOnlyLacksWorkersIsNotHeld(t *testing.T) {
	r := newThrottleRig(t, Config{GroupMemory: group.NewBudget(1)}, batch.Throttle{Key: running(1)})
	for i := range 1000 {
		r.pushJobs(1, fmt.Sprint(i))
	}
	r.want(r.worker(5), 5)
	if held := r.info().Held; held != group.HeldNot {
		t.Errorf("the reason is %d", held)
	}
}
