// SPDX-License-Identifier: Apache-2.0

// Package historypool makes a broker's work on history yield to live traffic. Replays, searches, scrubs,
// compaction, index builds and the catch-up of replicas each run as a [Job], on their own goroutine.
//
//  1. A job works only while it holds one of the pool's permits, of which there is one per core.
//  2. It releases the permit after a slice of time, and before anything that may wait for a client.
//  3. A permit that has been used for a slice rests until the process has run its other goroutines and
//     has polled the network, but for at most maxRest. If nothing else runs, that takes microseconds.
//  4. Waiting jobs get free permits in the order of a [waitlist].
//
// Step 3 is what protects live traffic. Go polls the network only when a core has nothing to run, or
// else every 10 ms. So a bound alone, or [runtime.Gosched], would still leave requests unread.
//
// Live work takes no permit, and so never waits for one.
package historypool

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/wait"
)

const (
	// slice is how long a permit is used between two rests. A request may wait that long at each of its
	// goroutines.
	slice = 400 * time.Microsecond
	// maxRest keeps history from starving while live traffic uses every core.
	maxRest = 2 * time.Millisecond

	// A job that keeps a permit for longer than patience is probably waiting for the disk. It loses the
	// permit and continues, unless overduePerPermit jobs for each permit have already done so.
	patience         = 20 * time.Millisecond
	overduePerPermit = 4
)

// Pool is the permits of one broker. It is safe for concurrent use. A nil Pool limits nothing, and reads
// no clock: a simulation uses that.
type Pool struct {
	changed chan struct{} // signals Run that a permit rests or a job waits
	readers atomic.Int64  // see [Pool.AddReader]

	mu      sync.Mutex
	permits []permit
	waiting waitlist // empty if a permit is free
	overdue int      // jobs that have lost their permit and not yet noticed
	granted uint64
	stopped bool
}

type permit struct {
	job   *Job          // nil if the permit is free or rests
	since time.Time     // when job got it
	used  time.Duration // since its last rest
}

func (s *permit) rests() bool { return s.job == nil && s.used >= slice }
func (s *permit) free() bool  { return s.job == nil && s.used < slice }

// New returns a pool with the given number of permits. It needs [Pool.Run].
func New(permits int) *Pool {
	return &Pool{changed: make(chan struct{}, 1), permits: make([]permit, permits)}
}

// Waiting returns the number of jobs that wait for a permit.
func (p *Pool) Waiting() int {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting.jobs
}

// Granted returns how often a job has got a permit.
func (p *Pool) Granted() uint64 {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.granted
}

// Run ends the rests of permits until ctx ends. After that the pool limits nothing, so that no job waits
// for a broker that has stopped.
func (p *Pool) Run(ctx context.Context) {
	var network poller
	defer network.close()
	p.run(ctx, func() { network.yield(maxRest) })
}

// run is [Pool.Run], with the function that waits for the length of a rest.
func (p *Pool) run(ctx context.Context, rest func()) {
	defer p.stop()
	var resting []*permit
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
		// A permit that is released during this rest needs a later poll.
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

func (p *Pool) appendResting(resting []*permit) []*permit {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.permits {
		if s := &p.permits[i]; s.rests() {
			resting = append(resting, s)
		}
	}
	return resting
}

func (p *Pool) endRests(resting []*permit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range resting {
		s.used = 0
		p.offer(s)
	}
}

// takeOverdue takes the permits that have been held for longer than patience.
func (p *Pool) takeOverdue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.permits {
		s := &p.permits[i]
		if s.job != nil && time.Since(s.since) >= patience && p.overdue < overduePerPermit*len(p.permits) {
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

// request gives a job a free permit, or else adds it to the waitlist. The caller holds mu.
func (p *Pool) request(j *Job) {
	if p.stopped {
		j.state = admitted
		return
	}
	for i := range p.permits {
		if s := &p.permits[i]; s.free() {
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

// grant gives a free permit to a job. The caller holds mu.
func (p *Pool) grant(s *permit, j *Job) {
	s.job, s.since = j, time.Now()
	j.state, j.permit = admitted, s
	p.granted++
}

// offer gives a free permit to the next waiting job, if there is one. The caller holds mu.
func (p *Pool) offer(s *permit) {
	j := p.waiting.next()
	if j == nil {
		return
	}
	p.grant(s, j)
	if j.suspended {
		// It may be blocked for long. It works for one slice when it returns, and the permit pays now.
		p.vacate(s, slice)
	}
	j.wake()
}

// vacate takes a permit from its job, and charges it for a time of use. The caller holds mu.
func (p *Pool) vacate(s *permit, used time.Duration) {
	s.job.permit = nil
	s.job = nil
	s.used += used
	if s.rests() {
		wait.Signal(p.changed)
		return
	}
	p.offer(s)
}

// Permits bound the work on history, but not its buffers: a job keeps what it has read while it waits for a permit.
// After a start, every shard has such a job. So the more readers there are, the less each reads at once.

const (
	allReadBytes = 8 << 20 // divided among the readers
	minReadBytes = 16 << 10
)

// AddReader counts a reader that needs no permit, until it calls done.
func (p *Pool) AddReader() (done func()) {
	if p == nil {
		return func() {}
	}
	p.readers.Add(1)
	return func() { p.readers.Add(-1) }
}

// ReadBytes returns how much a reader may read now, up to limit.
func (p *Pool) ReadBytes(limit int) int {
	if p == nil {
		return limit
	}
	readers := max(p.Waiting()+int(p.readers.Load()), 1)
	return min(max(allReadBytes/readers, minReadBytes), limit)
}
