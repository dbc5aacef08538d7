// SPDX-License-Identifier: Apache-2.0

package scheduler

import (
	"sync/atomic"
	"time"
)

// Step does a task's pending work. It returns how long the task can wait if it is not woken, or that
// the task has ended.
type Step func() (pause time.Duration, ended bool)

type state uint8

const (
	waiting state = iota
	queued
	stepping
	wokenAgain // the task was woken during its step
	over
)

// Task is something that a [Scheduler] steps.
type Task struct {
	s    *Scheduler
	step Step
	done chan struct{}

	// Guarded by s.mu.
	state      state
	next       *Task  // following task in the queue
	cycle      uint64 // cycle of the task's last step
	inspection uint64 // the scheduler's inspections when that step began

	// Owned by the step.
	timer *time.Timer
	due   time.Time
	armed atomic.Bool // the timer is set, and has not fired
}

// Add returns a task that waits for its first [Task.Wake].
func (s *Scheduler) Add(step Step) *Task {
	return &Task{s: s, step: step, done: make(chan struct{})}
}

// Done is closed when the task has ended.
func (t *Task) Done() <-chan struct{} { return t.done }

// Wake schedules a step. It does not block.
func (t *Task) Wake() {
	s := t.s
	s.mu.Lock()
	defer s.mu.Unlock()
	switch t.state {
	case waiting:
		s.enqueue(t)
		// The condition must imply that of rejoin, or else that another worker has been added.
		if taken := s.returning > 0 && s.workers == 0 && s.first == t; !taken {
			s.addWorker()
		}
	case stepping:
		t.state = wokenAgain
	case queued, wokenAgain, over:
	}
}

// Detach announces that the current step may block. It does nothing between steps.
func (t *Task) Detach() {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.s.detach(t)
}

// setTimer makes sure of a step within pause. A timer that is due earlier is kept, because a needless
// step now and then costs less than moving the timer after each.
func (t *Task) setTimer(pause time.Duration, ended bool) {
	if ended && t.timer != nil {
		t.timer.Stop()
	}
	if ended || pause <= 0 {
		return
	}
	due := time.Now().Add(pause)
	if t.armed.Load() && !due.Before(t.due) {
		return
	}
	t.due = due
	t.armed.Store(true)
	if t.timer != nil {
		t.timer.Reset(pause)
		return
	}
	t.timer = time.AfterFunc(pause, func() {
		t.armed.Store(false) // first, so that the step sets the timer again
		t.Wake()
	})
}
