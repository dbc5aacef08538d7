// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"strconv"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// Q25
func TestNewKeyLimitBindsTheRetriesOfEarlierDeliveries(t *testing.T) {
	for _, when := range []string{"before the failures", "after the failures", "before a restart"} {
		t.Run(when, func(t *testing.T) {
			limits := batch.Throttle{Key: running(1)}
			r := newThrottleRig(t, Config{}, batch.Throttle{}, func(s *batch.GroupSettings) { s.Backoff = []uint64{1_000_000} })
			r.pushJobs(3, "k")
			r.pushJobs(2, "")
			c := r.worker(10)
			claims := r.want(c, 5)
			if when == "before the failures" {
				r.change(limits)
			}
			for _, h := range claims {
				r.settle(group.Nack, h)
			}
			r.change(limits)
			if when == "before a restart" {
				r.restart()
				c = r.worker(10)
			}
			r.pass(2 * time.Second)
			got := r.want(c, 1+2)
			for _, h := range got {
				r.settle(group.Ack, h)
			}
			r.settle(group.Ack, r.want(c, 1)[0])
			r.want(c, 1)
		})
	}
}

func TestNewKeyLimitBindsRelocatedRetries(t *testing.T) {
	cfg := Config{KeepUnsettled: true, SegmentBytes: 4 << 10}
	r := newThrottleRig(t, cfg, batch.Throttle{}, func(s *batch.GroupSettings) { s.Backoff = []uint64{1_000_000} })
	r.pushJobs(2, "k")
	c := r.worker(10)
	for _, h := range r.want(c, 2) {
		r.settle(group.Nack, h)
	}
	for range 100 {
		r.push(large("other"))
		r.ackAll(r.take(c))
	}
	r.step(Tick{Segments: r.segments()})
	if r.log[0].Sequence() == 0 {
		t.Fatal("the oldest segment was not compacted")
	}
	r.change(batch.Throttle{Key: running(1)})
	r.pass(2 * time.Second)
	r.settle(group.Ack, r.wantOffsets(c, 0)[0])
	r.wantOffsets(c, 1)
}

func TestKeyLimitKeepsPrioritiesWithinAKey(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Key: running(1)})
	push := func(priority uint8) { r.push(batch.Record{Key: []byte("k"), Priority: priority}) }
	push(0)
	push(0)
	push(5)
	c := r.worker(10)
	first := r.wantOffsets(c, 2)
	push(9)
	r.settle(group.Ack, first[0])
	for _, offset := range []uint64{3, 0, 1} {
		r.settle(group.Ack, r.wantOffsets(c, offset)[0])
	}
}

// Q25
func TestKeyLimitHoldsThroughAChangeOfLeader(t *testing.T) {
	const pause = throttleAckWait * 9 / 8
	for name, change := range map[string]func(*batch.GroupSettings){
		"priorities": func(*batch.GroupSettings) {},
		"fair keys":  func(s *batch.GroupSettings) { s.FairKeys = true },
	} {
		t.Run(name, func(t *testing.T) {
			r := newThrottleRig(t, Config{}, batch.Throttle{Key: running(1)}, change)
			r.pushJobs(1, "k")
			r.wantOffsets(r.worker(10), 0)
			r.push(batch.Record{Key: []byte("k"), Priority: 5})
			r.restart()
			r.push(batch.Record{Key: []byte("k"), Priority: 9})
			r.pushJobs(1, "new")
			r.pushJobs(1, "")
			c := r.worker(10)
			for _, h := range r.want(c, 2) {
				if h.Offset < 3 {
					t.Fatalf("offset %d runs concurrently with its key's job from before the restart", h.Offset)
				}
				r.settle(group.Ack, h)
			}
			if !r.info().Throttled {
				t.Error("the pause is not reported")
			}
			r.wantAfter(pause, c, 1)
		})
	}
}

// Q25
func TestKeyWaitsOnlyForJobsThatMayStillRun(t *testing.T) {
	r := newThrottleRig(t, Config{}, batch.Throttle{Key: running(1)})
	r.pushJobs(1, "running")
	r.push(batch.Record{Key: []byte("delayed"), Delay: time.Hour})
	old := r.wantOffsets(r.worker(10), 0)[0]
	r.restart()
	c := r.worker(10)
	r.pushJobs(1, "running")
	r.pushJobs(1, "delayed")
	r.wantOffsets(c, 3)
	r.settleAt(1, group.Ack, old)
	r.wantOffsets(c, 2)

	r = newThrottleRig(t, Config{}, batch.Throttle{Key: running(3)})
	r.pushJobs(1, "k")
	r.restart()
	r.pushJobs(5, "k")
	r.want(r.worker(10), 2)
}

// Q25: the key of an urgent message may have a job among the messages that are not loaded.
func TestKeysWaitWhileEarlierJobsAreUnread(t *testing.T) {
	r := newThrottleRig(t, Config{GroupLimits: group.Limits{LookAhead: 8}}, batch.Throttle{Key: running(2)})
	for i := range 20 {
		r.pushJobs(1, strconv.Itoa(i))
	}
	r.restart()
	r.wantAfter(throttleAckWait*9/8, r.worker(5), 5)
}
