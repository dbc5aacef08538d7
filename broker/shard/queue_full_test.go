// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const queueLimit = 32 << 10

func newLimitedQueue(t *testing.T) *groupRig {
	return newFilterRig(t, Config{KeepUnsettled: true, MaxBytes: queueLimit, SegmentBytes: 8 << 10})
}

// pushLater pushes a record once a new count is due.
func (r *groupRig) pushLater(rec batch.Record) Answer {
	r.now += recountPause.Microseconds()
	r.step(&Publish{Batch: r.build(rec), To: "push"})
	return r.got["push"]
}

// fillUp pushes a record until the queue refuses it, and calls then after each push.
func (r *groupRig) fillUp(rec batch.Record, then func()) *code.Error {
	r.t.Helper()
	for range 2 * queueLimit / len(rec.Value) {
		if err := r.pushLater(rec).Err; err != nil {
			return err
		}
		then()
	}
	r.t.Fatal("the queue has accepted twice its limit")
	return nil
}

// Q7
func TestFullQueueNamesItsHolderAndResumesWithoutIt(t *testing.T) {
	job := sized("job", 1000)
	purge := func(r *groupRig) { r.step(&Trim{Offset: r.c.log.ceiling}) }
	for name, c := range map[string]struct {
		filter  string // name of the only group, or "" for no group
		rejects bool
		ttl     time.Duration
		says    string
		cure    func(*groupRig)
	}{
		"no group":  {says: "it has no group", cure: purge},
		"unmatched": {filter: "other", says: "no group selects", cure: purge},
		"a backlog": {filter: "job", says: `group "g" has`, cure: func(r *groupRig) { r.ackAll(r.take(r.join())) }},
		"dead letters": {filter: "job", rejects: true, says: "dead letters", cure: func(r *groupRig) {
			r.command(group.Command{Op: group.Discard, Name: "g"})
		}},
		"a low limit": {filter: "job", says: "raise max_bytes", cure: func(r *groupRig) {
			r.cfg.MaxBytes *= 2
			r.c.Update(r.cfg)
		}},
		"a TTL and no worker": {filter: "job", ttl: time.Minute, says: `group "g" has`, cure: (*groupRig).compact},
	} {
		t.Run(name, func(t *testing.T) {
			r, then := newLimitedQueue(t), func() {}
			if c.filter != "" {
				r.create(matching(c.filter))
			}
			if c.rejects {
				worker := r.join()
				then = func() { r.settle(group.Reject, r.take(worker)[0]) }
			}
			job := job
			job.TTL = c.ttl
			if err := r.fillUp(job, then); err.Code != code.StorageFull || !strings.Contains(err.Message, c.says) {
				t.Errorf("the refusal is %v, want %q", err, c.says)
			}
			c.cure(r)
			if err := r.pushLater(job).Err; err != nil {
				t.Errorf("without the cause: %v", err)
			}
		})
	}
}

func TestFullQueueStaysFullUnderANewLeader(t *testing.T) {
	r, job := newLimitedQueue(t), sized("job", 1000)
	r.create(nil)
	r.fillUp(job, func() {})
	r.failOver()
	r.pushLater(job) // it precedes the first tick, so the leader knows only its newest segment
	r.step(Tick{Segments: r.segments()})
	if r.pushLater(job).Err == nil {
		t.Error("the new leader accepts pushes")
	}
}

func TestWhyFullCountsOnlyIfEveryBoundReachesTheLimit(t *testing.T) {
	r, job := newLimitedQueue(t), sized("job", 1000)
	r.pushLater(job)
	r.create(nil) // the latest count is now outdated
	counts := func(maxUnsettled int64) bool {
		return testing.AllocsPerRun(1, func() { r.c.WhyFull(maxUnsettled) }) > 0 // a count allocates its readings
	}
	if counts(UnknownBytes) {
		t.Error("it counts a queue that retains less than its limit")
	}
	r.fillUp(job, func() {})
	if r.c.WhyFull(UnknownBytes) == "" {
		t.Error("the full queue has no reason")
	}
	if counts(queueLimit - 1) {
		t.Error("it counts, although the caller's bound is below the limit")
	}
}

func TestUncommittedPushesCountTowardsAQueuesLimit(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, MaxBytes: queueLimit, Replicas: []string{"n", "b", "c"}})
	r.lagging = true
	r.fillUp(sized("job", 1000), func() {})
}

// Q7: pushes of many sizes meet slow workers, compactions, full disks and new leaders.
func TestLimitedQueueFollowsItsModel(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := newLimitedQueue(t)
		r.create(func(s *batch.GroupSettings) { s.AckWait = uint64(12 * time.Hour.Microseconds()) })
		worker := r.join()
		var held []group.Handed
		unsettled, bytes, refusals := map[uint64]int{}, 0, 0
		for range 400 {
			held = append(held, r.take(worker)...)
			if counted, bound := r.c.UnsettledBytes(nil), r.c.queue.retainedBytes(); counted > bound {
				t.Fatalf("seed %d: the count of %d bytes exceeds its bound of %d", seed, counted, bound)
			}
			switch x := rng.IntN(100); {
			case x < 60:
				size := 400 + rng.IntN(1200)
				switch a := r.pushLater(sized("job", size)); {
				case a.Err == nil && bytes < 2*queueLimit:
					unsettled[a.Ack.BaseOffset] = size
					bytes += size
				case a.Err != nil && a.Err.Code == code.StorageFull && bytes > queueLimit/2:
					refusals++
				default:
					t.Fatalf("seed %d: with %d unsettled bytes, a push gets %v", seed, bytes, a.Err)
				}
			case x < 90 && len(held) > 0:
				i := rng.IntN(len(held))
				r.step(Space{Full: x < 65})
				if failed := r.settle(group.Ack, held[i]); len(failed) > 0 {
					t.Fatalf("seed %d: the ack of %d is refused: %v", seed, held[i].Offset, failed)
				}
				r.step(Space{})
				bytes -= unsettled[held[i].Offset]
				delete(unsettled, held[i].Offset)
				held = append(held[:i], held[i+1:]...)
			case x < 98:
				r.now += compactionPause.Microseconds()
				r.step(Tick{Segments: r.segments()})
			default:
				r.failOver()
				r.step(Tick{Segments: r.segments()})
				held, worker = nil, r.join()
			}
		}
		r.compact()
		if i := r.info(); i.Totals.Lost > 0 || i.Ready+i.InFlight != uint64(len(unsettled)) || refusals == 0 {
			t.Fatalf("seed %d: %d messages are unsettled after %d refusals: %+v", seed, len(unsettled), refusals, i)
		}
		if disk := r.diskBytes(); disk > 4*queueLimit {
			t.Errorf("seed %d: the log takes %d bytes", seed, disk)
		}
	}
}
