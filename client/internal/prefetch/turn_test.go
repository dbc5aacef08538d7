// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

const (
	raceTick   = 5 * time.Millisecond
	raceLength = 30 * time.Second
)

// race is a busy worker whose brokers are at unequal distances, and never run out of throttled jobs.
type race struct {
	*rig
	jobTime time.Duration
	brokers []*racingBroker
	due     map[time.Time][]func()
	sweepAt time.Time
	running int
	waiting bool        // a reader waits
	ranAt   []time.Time // by shard: when its latest job started
}

// racingBroker delivers one job at a time from its shards, round-robin, while the lane has capacity.
type racingBroker struct {
	testBroker
	race             *race
	distance         time.Duration // one way
	silentAt         time.Time
	claims, capacity int
	awake            bool
}

func (r *race) WakeSweep()          { r.sweepAt = r.now }
func (k *racingBroker) WakeWriter() { k.awake = true }

func (r *race) after(d time.Duration, run func()) {
	at := r.now.Add(d)
	r.due[at] = append(r.due[at], run)
}

func newRace(t *testing.T, handlers, shardsEach int, jobTime time.Duration, distances ...time.Duration) *race {
	r := &race{rig: &rig{t: t, now: time.Unix(1e9, 0)}, jobTime: jobTime, due: map[time.Time][]func(){}}
	r.Buffer = New(Config{MaxInFlight: 256, Bytes: 16 << 20, Concurrency: handlers}, r)
	r.SetHandled(true)
	for _, distance := range distances {
		k := &racingBroker{r: r.rig, race: r, distance: distance, silentAt: r.now.Add(raceLength)}
		ok := wire.Consumed{GroupID: 1, AckWaitUs: uint64(testAckWait.Microseconds())}
		var ids []uint32
		for range shardsEach {
			id := r.AddShard().ID()
			ids = append(ids, id)
			ok.Shards = append(ok.Shards, wire.Consuming{Shard: id, Generation: 1})
			r.ranAt = append(r.ranAt, r.now)
		}
		lane, err := r.Joined(ids, &ok, k, r.now)
		if err != nil {
			t.Fatal(err)
		}
		k.Lane = lane
		lane.Start(r.now)
		r.brokers = append(r.brokers, k)
	}
	return r
}

func (r *race) tick() {
	r.now = r.now.Add(raceTick)
	for _, run := range r.due[r.now] {
		run()
	}
	delete(r.due, r.now)
	if r.waiting {
		r.EndWait()
	}
	for r.running < r.Concurrency() {
		c := r.pull()
		if c == nil {
			break
		}
		r.running++
		r.ranAt[c.from.shard.id] = r.now
		r.after(r.jobTime, func() {
			r.running--
			r.ack(c)
		})
	}
	if r.waiting = r.running < r.Concurrency(); r.waiting {
		r.BeginWait(r.now)
	}
	if !r.now.Before(r.sweepAt) {
		r.sweepAt = r.Sweep(r.now)
	}
	for _, k := range r.brokers {
		if k.awake && r.now.Before(k.silentAt) { // the writer of a silent broker's lane is blocked
			k.awake = false
			frames, _ := k.Gather(nil, r.now)
			r.after(k.distance, func() { k.serve(frames) })
		}
	}
}

func (k *racingBroker) serve(frames []byte) {
	r := k.race
	for len(frames) > 0 {
		h, err := wire.ParseHeader([wire.HeaderSize]byte(frames))
		r.must(err)
		k.apply(h, frames[wire.HeaderSize:][:h.Size])
		frames = frames[wire.HeaderSize+h.Size:]
	}
	for ; k.claims < k.capacity && r.now.Before(k.silentAt); k.claims++ {
		k.delivered++
		builder := batch.NewBuilder(batch.Limits{})
		r.must(builder.Add(batch.Record{}))
		records, err := builder.Build(0, 0, batch.None)
		r.must(err)
		records.Assign(batch.Assigned{Sequence: 1, BaseOffset: k.delivered, Generation: 1})
		shard := k.shards[int(k.delivered)%len(k.shards)]
		d, err := CheckDelivery(&wire.Messages{Shard: shard.id, Generation: 1, HandOut: k.delivered, Batch: records, Throttled: true})
		r.must(err)
		r.after(k.distance, func() { k.Deliver(d, 0, r.now) })
	}
}

func (k *racingBroker) apply(h wire.Header, body []byte) {
	r := k.race
	if h.Type == wire.TypeFlow {
		r.must(wire.ParseFrame(h, &k.flow, body))
		k.capacity = r.Concurrency()
		if k.flow.HasCapacity {
			k.capacity = int(k.flow.Capacity)
		}
		return
	}
	var f wire.Settle
	r.must(wire.ParseFrame(h, &f, body))
	for _, run := range f.Runs {
		k.claims -= int(run.Count)
	}
	r.after(k.distance, func() {
		_ = k.Settled(h.Corr, &wire.Settled{})
		r.Finished()
	})
}

func TestEveryShardOfAThrottledGroupGetsItsTurn(t *testing.T) {
	for seed := range uint64(16) {
		rng := rand.New(rand.NewPCG(seed, 0))
		ticks := func(choices ...int) time.Duration { return time.Duration(choices[rng.IntN(len(choices))]) * raceTick }
		handlers, shardsEach, jobTime := 1+rng.IntN(2), 1+rng.IntN(3), ticks(4, 20, 100)
		distances := []time.Duration{ticks(1), ticks(1, 2, 10), ticks(10, 10, 40)}
		r := newRace(t, handlers, shardsEach, jobTime, distances...)
		if seed%2 == 1 { // it may have the turn then
			r.brokers[2].silentAt = r.now.Add(raceLength/4 + time.Duration(rng.Int64N(int64(time.Second))))
		}
		// Each shard may go first twice, and take the time of a job on the farthest broker or of a late response.
		longestWait := time.Duration(2*len(r.shards)) * (jobTime + 2*slices.Max(distances) + minLateStart)
		for range raceLength / raceTick {
			r.tick()
			for shard, at := range r.ranAt {
				if r.now.Sub(at) > longestWait && r.now.Before(r.brokers[shard/shardsEach].silentAt) {
					t.Fatalf("seed %d: shard %d of %d has run no job for %v, with %d handlers, jobs of %v and the distances %v",
						seed, shard, len(r.shards), longestWait, handlers, jobTime, distances)
				}
			}
		}
	}
}
