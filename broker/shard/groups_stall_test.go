// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// reached is a consumer's progress, as a test sets it.
type reached struct{ delivered uint64 }

func (p *reached) Delivered() uint64 { return p.delivered }

const defaultAckWait = 30_000_000 // us

// joinAs joins c as it is. Without [group.Consumer.Starts], it stands for a consumer of the Kafka listener.
func (r *groupRig) joinAs(c *group.Consumer) *group.Consumer {
	r.t.Helper()
	c.Credit = &unlimited{}
	r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
	if a := r.got[c]; a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return c
}

func (r *groupRig) elapse(us int64) {
	r.t.Helper()
	r.now += us
	r.step(Time{})
}

// Q2: the claims expire one after another, and each is then the consumer's oldest.
func TestTimeoutCountsOnlyForMessagesThatMayHaveBegun(t *testing.T) {
	for name, x := range map[string]struct {
		progress    reached
		concurrency int
		failed      int
	}{
		"nothing sent":       {reached{}, 2, 0},
		"one sent":           {reached{delivered: 1}, 2, 1},
		"all sent":           {reached{delivered: 6}, 2, 2},
		"a handler for each": {reached{delivered: 6}, 6, 6},
		"no stated handlers": {reached{delivered: 6}, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newGroupRig(t, Config{})
			r.create(nil)
			c := r.joinAs(&group.Consumer{Concurrency: x.concurrency, Progress: &x.progress})
			for range 6 {
				r.push(batch.Record{})
				r.elapse(1000)
			}
			r.take(c)
			r.elapse(defaultAckWait - 7000)
			for i := range 6 {
				r.elapse(1000)
				want := uint32(1)
				if i < x.failed {
					want = 2
				}
				if h := r.wantOffsets(c, uint64(i)); h[0].Attempt != want {
					t.Errorf("message %d is redelivered at attempt %d, want %d", i, h[0].Attempt, want)
				}
			}
		})
	}
}

// Q2: message 0 has timed out, and now waits behind the others. It must not move up when their claims end.
func TestDeathAfterATimeoutSparesPrefetchedMessages(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	c := r.joinAs(&group.Consumer{Concurrency: 2})
	r.push(batch.Record{})
	r.elapse(1000)
	r.push(batch.Record{}, batch.Record{})
	r.elapse(defaultAckWait - 1000)
	r.wantOffsets(c, 0, 1, 2, 0)

	r.step(&LeaveGroup{Consumer: c, Delivered: 4})
	var attempts [3]uint32
	for _, h := range r.take(r.join()) {
		attempts[h.Offset] = h.Attempt
	}
	if want := [3]uint32{2, 2, 1}; attempts != want {
		t.Errorf("the messages are redelivered at the attempts %v, want %v", attempts, want)
	}
}

// A consumer that reports nothing still uses up the attempts of one message after another.
func TestSilentConsumerEndsInDeadLetters(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(func(s *batch.GroupSettings) { s.MaxAttempts = 1 })
	c := r.joinAs(&group.Consumer{Concurrency: 1, Progress: &reached{delivered: 100}})
	r.push(batch.Record{}, batch.Record{}, batch.Record{})
	for _, left := range [][]uint64{{0, 1, 2}, {1, 2}, {2}} {
		r.wantOffsets(c, left...)
		r.elapse(defaultAckWait)
	}
	if i := r.info(); i.Dead != 3 {
		t.Errorf("want 3 dead letters: %+v", i)
	}
}

// Q1: a claim resumes where the stall began, and one from its very end gets no extra time.
func TestStallDoesNotAgeClaims(t *testing.T) {
	const second = 1_000_000
	r := newGroupRig(t, Config{})
	r.create(nil)
	c := r.join()
	if r.c.Pulse() != 0 {
		t.Errorf("a shard without claims has a pulse of %d us", r.c.Pulse())
	}
	r.push(batch.Record{})
	if pulse := r.c.Pulse(); pulse <= 0 || pulse > defaultAckWait/8 {
		t.Errorf("the pulse is %d us", pulse)
	}
	r.elapse(10 * second)
	r.now += 15 * second
	r.push(batch.Record{})
	r.wantOffsets(c, 0, 1)
	r.c.SkipStall(r.now, 15*second, &r.eff)

	r.elapse(20*second - 1)
	r.wantOffsets(c)
	r.elapse(1)
	r.wantOffsets(c, 0)
	r.elapse(10*second - 1)
	r.wantOffsets(c)
	r.elapse(1)
	r.wantOffsets(c, 1)
}
