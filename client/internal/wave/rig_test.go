// SPDX-License-Identifier: Apache-2.0

package wave

import (
	"math/rand/v2"
	"slices"
	"time"
)

// load describes a publisher, and the one broker that it writes to.
type load struct {
	shards int
	// callers each publish a record, wait for its response, and after think publish the next.
	callers int
	think   time.Duration
	// every is the interval of further records that arrive whatever the responses; zero for none.
	every time.Duration

	roundTrip time.Duration // least round trip of the transport
	// latency returns how long the broker takes for a batch, once the batch has crossed the link.
	latency func(shard int) time.Duration
	// perRecord is how long a record occupies the link.
	perRecord time.Duration
}

func always(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

// rig runs a load through a gate, in virtual time.
type rig struct {
	load
	gate   Gate
	rng    *rand.Rand
	now    time.Time
	events []event // by time
	alarm  time.Time

	states   []Shard
	open     [][]record // by shard
	waiting  int
	linkFree time.Time

	// The rest covers the last call of run.
	batches   int
	latencies [][]time.Duration // by shard
	held      []time.Duration   // how long each record has waited for its wave
}

type event struct {
	at time.Time
	do func()
}

type record struct {
	added   time.Time
	awaited bool
}

// start returns a rig that has run for a second, so that its shards have responded.
func start(l load) *rig {
	r := &rig{
		load: l, rng: rand.New(rand.NewPCG(1, 2)), now: time.Unix(1, 0),
		states: make([]Shard, l.shards), open: make([][]record, l.shards),
	}
	for range l.callers {
		r.call()
	}
	if l.every > 0 {
		r.after(0, r.tick)
	}
	r.run(time.Second)
	return r
}

func (r *rig) after(d time.Duration, do func()) {
	at := r.now.Add(d)
	i, _ := slices.BinarySearchFunc(r.events, at.Add(1), func(e event, t time.Time) int { return e.at.Compare(t) })
	r.events = slices.Insert(r.events, i, event{at, do})
}

func (r *rig) run(d time.Duration) {
	r.batches, r.held, r.latencies = 0, nil, make([][]time.Duration, r.shards)
	end := r.now.Add(d)
	for len(r.events) > 0 && r.events[0].at.Before(end) {
		e := r.events[0]
		r.events, r.now = r.events[1:], e.at
		e.do()
		r.check()
	}
	r.now = end
}

// call publishes a record soon. Callers that are woken together add their records one after the other.
func (r *rig) call() {
	r.after(r.think+time.Duration(r.rng.IntN(int(100*time.Microsecond))), func() { r.add(record{r.now, true}) })
}

func (r *rig) tick() {
	r.add(record{added: r.now})
	r.after(r.every, r.tick)
}

func (r *rig) add(rec record) {
	shard := r.rng.IntN(r.shards)
	r.open[shard] = append(r.open[shard], rec)
	r.waiting++
}

func (r *rig) check() {
	switch v := r.gate.Check(r.now, r.waiting); {
	case r.waiting == 0:
	case v.Leave:
		r.send()
	case !v.At.IsZero() && !v.At.Equal(r.alarm):
		r.alarm = v.At
		r.after(v.At.Sub(r.now), func() {})
	}
}

func (r *rig) send() {
	r.gate.Begin(r.now, r.roundTrip)
	defer r.gate.End()
	r.waiting = 0
	for shard, records := range r.open {
		if len(records) == 0 {
			continue
		}
		r.open[shard] = nil
		r.batches++
		for _, rec := range records {
			r.held = append(r.held, r.now.Sub(rec.added))
		}
		b := r.gate.Add(&r.states[shard], len(records))
		crossing := max(r.linkFree.Sub(r.now), 0) + time.Duration(len(records))*r.perRecord
		r.linkFree = r.now.Add(crossing)
		r.after(crossing+r.roundTrip+r.latency(shard), func() {
			r.gate.Stored(&r.states[shard], b, r.now)
			for _, rec := range records {
				r.latencies[shard] = append(r.latencies[shard], r.now.Sub(rec.added))
				if rec.awaited {
					r.call()
				}
			}
		})
	}
}

func (r *rig) recordsPerBatch() float64 { return float64(len(r.held)) / float64(r.batches) }

// quantile returns the duration that the given share of all does not exceed.
func quantile(share float64, all ...[]time.Duration) time.Duration {
	sorted := slices.Concat(all...)
	slices.Sort(sorted)
	return sorted[int(share*float64(len(sorted)-1))]
}
