// SPDX-License-Identifier: Apache-2.0

package shardloop

import "margay.dev/broker/internal/shards/scheduler"

// Waker requests the turns of a replica. It is safe for concurrent use.
type Waker struct {
	wanted chan struct{}   // holds a value while a turn is wanted
	task   *scheduler.Task // runs the turns; nil in a simulation, which polls instead
}

// NewWaker returns the waker of a task, which may be nil.
func NewWaker(task *scheduler.Task) Waker { return Waker{wanted: make(chan struct{}, 1), task: task} }

// Signal requests a turn.
func (w Waker) Signal() {
	select {
	case w.wanted <- struct{}{}:
		w.Resume()
	default:
	}
}

// Resume schedules a step, even if a turn is wanted already.
func (w Waker) Resume() {
	if w.task != nil {
		w.task.Wake()
	}
}

// Pending reports whether a turn is wanted.
func (w Waker) Pending() bool { return len(w.wanted) > 0 }

// Clear undoes Signal. A turn calls it before it looks for work, so that work which arrives later
// causes another turn.
func (w Waker) Clear() {
	select {
	case <-w.wanted:
	default:
	}
}

// MayBlock announces that the rest of the turn may wait, so that other replicas do not.
func (w Waker) MayBlock() {
	if w.task != nil {
		w.task.Detach()
	}
}
