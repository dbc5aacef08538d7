// SPDX-License-Identifier: Apache-2.0

package shardloop

import (
	"context"
	"sync"
	"time"

	"margay.dev/broker/internal/shards/scheduler"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Runner starts background work. In a simulation it queues the work instead, so that the simulator
// chooses when it runs. The zero value starts goroutines.
type Runner struct {
	Queue *[]func() // jobs that the simulator has yet to run; nil outside a simulation
}

// Simulated reports whether a simulator runs the work.
func (r *Runner) Simulated() bool { return r.Queue != nil }

// Start runs work on another goroutine, counted in wg, or queues it.
func (r *Runner) Start(wg *sync.WaitGroup, work func()) {
	if r.Simulated() {
		*r.Queue = append(*r.Queue, work)
		return
	}
	wg.Go(work)
}

// Tasks runs a shard's background work, and posts its results to the inbox. It is safe for
// concurrent use.
type Tasks struct {
	runner  *Runner
	inbox   Inbox
	quit    chan struct{} // closed when the shard ends
	running sync.WaitGroup
}

// NewTasks returns the tasks of the shard with the given inbox.
func NewTasks(runner *Runner, inbox Inbox) *Tasks {
	return &Tasks{runner: runner, inbox: inbox, quit: make(chan struct{})}
}

// Quit returns a channel that [Tasks.Stop] closes.
func (t *Tasks) Quit() <-chan struct{} { return t.quit }

// Stop tells the work to end. The shard's loop calls it once, when the shard ends.
func (t *Tasks) Stop() { close(t.quit) }

// Wait returns once all work has ended.
func (t *Tasks) Wait() { t.running.Wait() }

// Start runs work in the background. Only the shard's loop may call it, because the loop also waits
// for the work to end.
func (t *Tasks) Start(work func()) { t.runner.Start(&t.running, work) }

// Begin counts work that runs elsewhere, until ended is called. Only the shard's loop may call it.
func (t *Tasks) Begin() (ended func()) {
	if t.runner.Simulated() { // the work is a queued job, which cannot run while the loop waits
		return func() {}
	}
	t.running.Add(1)
	return t.running.Done
}

// Resume is like [Tasks.Start], but does nothing once the shard has ended. A [Waiter] must use it, because
// it is also called for the refusals of a closing shard.
func (t *Tasks) Resume(work func()) {
	if !t.Closing() {
		t.Start(work)
	}
}

// Closing reports whether background work must stop.
func (t *Tasks) Closing() bool {
	select {
	case <-t.quit:
		return true
	default:
		return false
	}
}

// Post queues the result of background work. It waits while the inbox is full, because the core
// would otherwise wait for that result forever.
func (t *Tasks) Post(e shard.Event, to Waiter) {
	for {
		err := t.inbox.Post(e, to)
		if err == nil || err.Code != code.Overloaded {
			return
		}
		select {
		case <-time.After(err.RetryAfter):
		case <-t.quit:
			return
		}
	}
}

// AwaitLoop returns once the shard's loop has taken what was posted, or has ended. A simulation does not wait.
func (t *Tasks) AwaitLoop() {
	if t.runner.Simulated() {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		select {
		case <-t.quit: // the loop waits for this work, and so cannot respond
			cancel()
		case <-ctx.Done():
		}
	})
	_ = t.inbox.Ask(ctx, func(*shard.Core) {}) // any result ends the wait
	cancel()
	watcher.Wait()
}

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
