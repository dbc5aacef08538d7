// SPDX-License-Identifier: Apache-2.0

package historypool

import (
	"time"

	"margay.dev/wire/wait"
)

// ExemptBytes is how much of a log a job from [Job.Exempt] reads before it needs a permit.
const ExemptBytes = 256 << 10

// Class is the kind of a job. The classes of one tenant alternate.
type Class uint8

const (
	// Reading is work that a client has requested, such as a replay or a search.
	Reading Class = iota
	// Upkeep is work that a log needs, such as compaction, an index build or a replica's catch-up.
	Upkeep
	classes
)

type state uint8

const (
	idle     state = iota
	queued         // in the waitlist
	admitted       // may work for one slice
)

// Job is one piece of work on history. It is not safe for concurrent use. A nil Job may always work.
//
// A goroutine that has nothing else to do calls [Job.Wait] before each unit of work. One that also serves
// live traffic calls [Job.Try] instead, and [Job.Release] before it sleeps. Both call [Job.End] at last.
type Job struct {
	pool   *Pool
	tenant string
	class  Class
	wake   func()
	woken  chan struct{}   // receives from wake; only for Wait
	quit   <-chan struct{} // ends a Wait

	// Used by the job's owner alone.
	exempt  int       // bytes that it may still read without a permit
	asked   bool      // state may be other than idle
	working bool      // it has begun the slice for which it was admitted
	began   time.Time // start of that slice

	// Guarded by Pool.mu.
	state     state
	permit    *permit // nil unless admitted, and once the permit was taken
	overdue   bool    // counted in Pool.overdue
	suspended bool    // see Job.Suspend
}

// Blocking returns a job for [Job.Wait], which ends early once quit is closed.
func (p *Pool) Blocking(tenant string, class Class, quit <-chan struct{}) *Job {
	if p == nil {
		return nil
	}
	woken := make(chan struct{}, 1)
	return &Job{pool: p, tenant: tenant, class: class, woken: woken, quit: quit, wake: func() { wait.Signal(woken) }}
}

// Polling returns a job for [Job.Try]. wake must not block or call the pool.
func (p *Pool) Polling(tenant string, class Class, wake func()) *Job {
	if p == nil {
		return nil
	}
	return &Job{pool: p, tenant: tenant, class: class, wake: wake}
}

// Exempt lets the job work without a permit until it has counted [ExemptBytes], and returns it. Use it for a
// read that may turn out to be short, as at the tail of a log: that is live work.
func (j *Job) Exempt() *Job {
	if j != nil {
		j.exempt = ExemptBytes
	}
	return j
}

// Count records that the job has processed bytes of a log.
func (j *Job) Count(bytes int) {
	if j != nil && j.exempt > 0 {
		j.exempt -= bytes
	}
}

// Try reports whether the job may do a unit of work, which should take less than a millisecond. If it
// returns false, the job has joined the waitlist, and its wake function is called when it may.
func (j *Job) Try() bool {
	if j == nil || j.exempt > 0 || (j.working && time.Since(j.began) < slice) {
		return true
	}
	p := j.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if j.working {
		j.leave()
	}
	if j.state == idle {
		p.request(j)
	}
	j.asked = true
	j.working = j.state == admitted
	j.began = time.Now()
	return j.working
}

// Wait blocks until the job may do a unit of work, or until its quit channel is closed. The caller must
// check for that itself.
func (j *Job) Wait() {
	for !j.Try() {
		select {
		case <-j.woken:
		case <-j.quit:
			j.End()
			return
		}
	}
}

// Release frees the job's permit. A job that is waiting keeps its position. If it was admitted and has not
// yet begun, its next [Job.Try] still succeeds.
func (j *Job) Release() { j.release(false) }

// Suspend is like [Job.Release], and also keeps the job from getting a permit until the next Release. Call
// it before anything that may block for long, such as a write to a client.
func (j *Job) Suspend() { j.release(true) }

func (j *Job) release(suspend bool) {
	if j == nil || !j.asked {
		return
	}
	p := j.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case j.working:
		j.leave()
	case j.permit != nil: // the permit pays now for the slice that the job will work later
		p.vacate(j.permit, slice)
	}
	j.forgetOverdue()
	j.suspended = suspend && j.state == queued
}

// End frees the job's permit, or removes the job from the waitlist. The job may be used again.
func (j *Job) End() {
	if j == nil || !j.asked {
		return
	}
	j.pool.mu.Lock()
	defer j.pool.mu.Unlock()
	j.leave()
}

// leave makes the job idle. The caller holds Pool.mu.
func (j *Job) leave() {
	if j.state == queued {
		j.pool.waiting.remove(j)
	}
	if s := j.permit; s != nil {
		j.pool.vacate(s, time.Since(s.since))
	}
	j.forgetOverdue()
	j.state = idle
	j.asked = false
	j.working = false
	j.suspended = false
}

func (j *Job) forgetOverdue() {
	if j.overdue {
		j.overdue = false
		j.pool.overdue--
	}
}
