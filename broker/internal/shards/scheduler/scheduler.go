// SPDX-License-Identifier: Apache-2.0

// Package scheduler steps many tasks on a few goroutines, in cycles, so that their flushes and their
// writes to peers come together.
//
//  1. A task that is woken joins a queue. A few workers take the tasks in order, and step each.
//  2. A cycle ends when nothing is left to step, or when a task would be stepped a second time.
//  3. The worker that ends it leaves the pool and calls the scheduler's function, which may block. The
//     next cycle runs meanwhile.
//
// A step that is about to block calls [Task.Detach]. Its goroutine leaves the pool too, and the cycle
// continues without it. A step that blocks without notice is detached after at most twice [Patience].
// If all workers block like that, the pool doubles each time until the queue moves again.
//
// A task's steps never overlap, and every wake-up is followed by a step that begins after it.
package scheduler

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

// Patience is how long a step may run before its worker is replaced. It is also the watchdog's period,
// and each inspection wakes a thread, so a shorter time costs throughput.
const Patience = 10 * time.Millisecond

// spareWorkers is how many idle goroutines are kept in addition to the pool's size. Their stacks have
// already grown.
const spareWorkers = 4

// Scheduler runs tasks in cycles. It is safe for concurrent use.
type Scheduler struct {
	size     int
	endCycle func()
	resume   chan struct{} // wakes the idle goroutines; it has capacity for all of them
	running  sync.WaitGroup

	mu        sync.Mutex
	first     *Task   // head of the queue, which holds each task at most once
	last      *Task   // tail of the queue
	cycle     uint64  // number of the current cycle
	workers   int     // goroutines in the pool
	stepping  []*Task // tasks that the workers are stepping
	extra     int     // by how many the pool may exceed its size, because steps have blocked without notice
	idle      int     // goroutines that wait for resume
	returning int     // goroutines that are about to take a task without being woken; see [Scheduler.Finish]
	closed    bool

	watchdog    *time.Timer
	watching    bool   // the watchdog is armed
	inspections uint64 // times that the watchdog has run
	stepped     bool   // a step has begun since the last inspection
}

// New returns a scheduler with at most the given number of workers. It calls endCycle after each
// cycle, concurrently with later cycles and their calls.
func New(workers int, endCycle func()) *Scheduler {
	return &Scheduler{size: workers, endCycle: endCycle, resume: make(chan struct{}, workers+spareWorkers), cycle: 1}
}

// Close ends the scheduler's goroutines, and waits for them. All tasks must have ended.
func (s *Scheduler) Close() {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.resume)
	}
	if s.watchdog != nil {
		s.watchdog.Stop()
	}
	s.mu.Unlock()
	s.running.Wait()
}

// EnsureCycle makes sure that a cycle ends after this call. A step calls it when it has left work for
// the end of the cycle: if the step is detached, no worker may be left to end one.
func (s *Scheduler) EnsureCycle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.workers == 0 {
		s.addWorker()
	}
}

// Finish calls f as the last action of the function that ends a cycle. If f wakes a single task, the calling
// goroutine steps it afterwards. Waking another for that would add a tenth to the time of a lone durable
// write. f must not block.
func (s *Scheduler) Finish(f func()) {
	s.mu.Lock()
	s.returning++
	s.mu.Unlock()
	f()
	s.mu.Lock()
	s.returning--
	s.mu.Unlock()
}

// rejoin adds the goroutine that has ended a cycle to the pool, if a task waits and no worker would take it.
func (s *Scheduler) rejoin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.first == nil || s.workers > 0 {
		return false
	}
	s.workers++
	return true
}

// enqueue adds a task to the queue. The caller holds mu.
func (s *Scheduler) enqueue(t *Task) {
	t.state = queued
	if s.last == nil {
		s.first = t
	} else {
		s.last.next = t
	}
	s.last = t
}

// dequeue returns the next task of this cycle, or nil. The caller holds mu.
func (s *Scheduler) dequeue() *Task {
	t := s.first
	if t == nil || t.cycle == s.cycle { // a task that is always busy must not keep the cycle open
		return nil
	}
	s.first, t.next = t.next, nil
	if s.first == nil {
		s.last = nil
	}
	return t
}

// addWorker adds a goroutine to the pool, unless it is full. The caller holds mu.
func (s *Scheduler) addWorker() {
	if s.workers >= s.size+s.extra || s.closed {
		return
	}
	s.workers++
	if s.idle == 0 {
		s.running.Go(s.run)
		return
	}
	s.idle--
	s.resume <- struct{}{}
}

// run is a goroutine that works, and then waits to be needed again.
func (s *Scheduler) run() {
	for {
		runtime.Gosched() // let runnable senders join this cycle
		for s.work() {
			s.endCycle()
			if !s.rejoin() {
				break
			}
		}
		if !s.awaitWork() {
			return
		}
	}
}

// work steps tasks until the goroutine leaves the pool, and reports whether it ends the cycle.
func (s *Scheduler) work() (endsCycle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for inPool := true; inPool; {
		t := s.dequeue()
		if t == nil {
			s.workers--
			break
		}
		inPool = s.step(t)
	}
	// If another worker remains, it ends the cycle later, after whatever these steps have requested.
	repeats := s.first != nil && s.first.cycle == s.cycle
	endsCycle = s.workers == 0 || repeats
	if endsCycle {
		s.cycle++
	}
	if s.first != nil {
		s.addWorker()
	}
	return endsCycle
}

// step steps a task, and reports whether the goroutine is still in the pool. It releases mu meanwhile.
func (s *Scheduler) step(t *Task) (inPool bool) {
	t.state, t.cycle, t.inspection = stepping, s.cycle, s.inspections
	s.stepping = append(s.stepping, t)
	s.watch()
	s.mu.Unlock()
	pause, ended := t.step()
	t.setTimer(pause, ended)
	s.mu.Lock()
	switch {
	case ended:
		t.state = over
		t.step = nil // the runtime may keep a stopped timer until it is due, and with it the task
		close(t.done)
	case t.state == wokenAgain || pause <= 0:
		s.enqueue(t)
	default:
		t.state = waiting
	}
	return s.forget(t)
}

// forget reports whether a worker is stepping t, and ends that record. The caller holds mu.
func (s *Scheduler) forget(t *Task) bool {
	i := slices.Index(s.stepping, t)
	if i >= 0 {
		s.stepping = slices.Delete(s.stepping, i, i+1)
	}
	return i >= 0
}

// detach replaces the worker that is stepping t, if there is one. The caller holds mu.
func (s *Scheduler) detach(t *Task) {
	if s.forget(t) {
		s.workers--
		s.addWorker() // even if the queue is empty: the cycle must end
	}
}

// awaitWork reports whether the goroutine has been added to the pool again.
func (s *Scheduler) awaitWork() bool {
	s.mu.Lock()
	stays := s.idle+len(s.resume) < cap(s.resume)
	if stays {
		s.idle++
	}
	s.mu.Unlock()
	if !stays {
		return false
	}
	_, open := <-s.resume
	return open
}

// watch keeps the watchdog running. The caller holds mu.
func (s *Scheduler) watch() {
	s.stepped = true
	if s.watching {
		return
	}
	s.watching = true
	if s.watchdog == nil {
		s.watchdog = time.AfterFunc(Patience, s.inspect)
	} else {
		s.watchdog.Reset(Patience)
	}
}

// inspect detaches the steps that began before the previous inspection. The watchdog stops when nothing runs.
func (s *Scheduler) inspect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	overdue := slices.DeleteFunc(slices.Clone(s.stepping), func(t *Task) bool { return t.inspection == s.inspections })
	if len(overdue) > 0 && len(overdue) >= s.workers {
		// The queued steps may all block too. Doubling the pool gets past n of them in log n inspections.
		s.extra = 2*s.workers - min(s.size, 2*s.workers)
	} else if len(s.stepping) < s.workers || s.first == nil {
		s.extra = 0
	}
	for _, t := range overdue {
		s.detach(t)
	}
	for s.extra > 0 && s.first != nil && s.workers < s.size+s.extra && !s.closed {
		s.addWorker()
	}
	s.inspections++
	s.watching = !s.closed && (s.stepped || len(s.stepping) > 0)
	s.stepped = false
	if s.watching {
		s.watchdog.Reset(Patience)
	}
}
