// SPDX-License-Identifier: Apache-2.0

// Package historypool makes a broker's work on history yield to live traffic. Replays, searches, scrubs,
// compaction, index builds and the catch-up of replicas each run as a [Job], on their own goroutine.
//
//  1. A job works only while it holds one of the pool's slots, of which there is one per core.
//  2. It releases the slot after a slice of time, and before anything that may wait for a client.
//  3. A slot that has been used for a slice rests until the process has run its other goroutines and
//     has polled the network, but for at most maxRest. If nothing else runs, that takes microseconds.
//  4. Waiting jobs get free slots in the order of a [waitlist].
//
// Step 3 is what protects live traffic. Go polls the network only when a core has nothing to run, or
// else every 10 ms. So a bound alone, or [runtime.Gosched], would still leave requests unread.
//
// Live work takes no slot, and so never waits for one.
package historypool

import (
	"context"
	"sync"
	"time"

	"margay.dev/wire/wait"
)

const (
	// slice is how long a slot is used between two rests. A request may wait that long at each of its
	// goroutines.
	slice = 400 * time.Microsecond
	// maxRest keeps history from starving while live traffic uses every core.
	maxRest = 2 * time.Millisecond

	// A job that keeps a slot for longer than patience is probably waiting for the disk. It loses the
	// slot and continues, unless overduePerSlot jobs for each slot have already done so.
	patience       = 20 * time.Millisecond
	overduePerSlot = 4
)

// Pool is the slots of one broker. It is safe for concurrent use. A nil Pool limits nothing, and reads
// no clock: a simulation uses that.
type Pool struct {
	changed chan struct{} // signals Run that a slot rests or a job waits

	mu      sync.Mutex
	slots   []slot
	waiting waitlist // empty if a slot is free
	overdue int      // jobs that have lost their slot and not yet noticed
	granted uint64
	stopped bool
}

type slot struct {
	job   *Job          // nil if the slot is free or rests
	since time.Time     // when job got it
	used  time.Duration // since its last rest
}

func (s *slot) rests() bool { return s.job == nil && s.used >= slice }
func (s *slot) free() bool  { return s.job == nil && s.used < slice }

// New returns a pool with the given number of slots. It needs [Pool.Run].
func New(slots int) *Pool {
	return &Pool{changed: make(chan struct{}, 1), slots: make([]slot, slots)}
}

// Waiting returns the number of jobs that wait for a slot.
func (p *Pool) Waiting() int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting.jobs
}

// Granted returns how often a job has got a slot.
func (p *Pool) Granted() uint64 {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.granted
}

// Run ends the rests of slots until ctx ends. After that the pool limits nothing, so that no job waits
// for a broker that has stopped.
func (p *Pool) Run(ctx context.Context) {
	var network poller
	defer network.close()
	p.run(ctx, func() { network.yield(maxRest) })
}

// run is [Pool.Run], with the function that waits for the length of a rest.
func (p *Pool) run(ctx context.Context, rest func()) {
	defer p.stop()
	var resting []*slot
	var check <-chan time.Time // nil while no job waits, so that an idle broker is not woken
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.changed:
		case <-check:
			check = nil
			p.takeOverdue()
		}
		// A slot that is released during this rest needs a later poll.
		resting = p.appendResting(resting[:0])
		if len(resting) > 0 {
			rest()
			p.endRests(resting)
		}
		if check == nil && p.Waiting() > 0 {
			check = time.After(patience)
		}
	}
}

func (p *Pool) appendResting(resting []*slot) []*slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.slots {
		if s := &p.slots[i]; s.rests() {
			resting = append(resting, s)
		}
	}
	return resting
}

func (p *Pool) endRests(resting []*slot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range resting {
		s.used = 0
		p.offer(s)
	}
}

// takeOverdue takes the slots that have been held for longer than patience.
func (p *Pool) takeOverdue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.slots {
		s := &p.slots[i]
		if s.job != nil && time.Since(s.since) >= patience && p.overdue < overduePerSlot*len(p.slots) {
			s.job.overdue = true
			p.overdue++
			p.vacate(s, slice)
		}
	}
}

func (p *Pool) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	for j := p.waiting.next(); j != nil; j = p.waiting.next() {
		j.state = admitted
		j.wake()
	}
}

// request gives a job a free slot, or else adds it to the waitlist. The caller holds mu.
func (p *Pool) request(j *Job) {
	if p.stopped {
		j.state = admitted
		return
	}
	for i := range p.slots {
		if s := &p.slots[i]; s.free() {
			p.grant(s, j)
			return
		}
	}
	j.state = queued
	p.waiting.add(j)
	if p.waiting.jobs == 1 {
		wait.Signal(p.changed)
	}
}

// grant gives a free slot to a job. The caller holds mu.
func (p *Pool) grant(s *slot, j *Job) {
	s.job, s.since = j, time.Now()
	j.state, j.slot = admitted, s
	p.granted++
}

// offer gives a free slot to the next waiting job, if there is one. The caller holds mu.
func (p *Pool) offer(s *slot) {
	j := p.waiting.next()
	if j == nil {
		return
	}
	p.grant(s, j)
	if j.suspended {
		// It may be blocked for long. It works for one slice when it returns, and the slot pays now.
		p.vacate(s, slice)
	}
	j.wake()
}

// vacate takes a slot from its job, and charges it for a time of use. The caller holds mu.
func (p *Pool) vacate(s *slot, used time.Duration) {
	s.job.slot = nil
	s.job = nil
	s.used += used
	if s.rests() {
		wait.Signal(p.changed)
		return
	}
	p.offer(s)
}
