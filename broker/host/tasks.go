// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// runner starts background work. In a simulation it queues the work instead, so that the simulator
// chooses when it runs.
type runner struct {
	queue *[]func() // nil outside a simulation
}

func (r *runner) simulated() bool { return r.queue != nil }

// start runs work on another goroutine, counted in wg, or queues it.
func (r *runner) start(wg *sync.WaitGroup, work func()) {
	if r.simulated() {
		*r.queue = append(*r.queue, work)
		return
	}
	wg.Go(work)
}

// tasks runs a shard's background work, and carries its results to the inbox. It is safe for
// concurrent use.
type tasks struct {
	runner  *runner
	inbox   *inbox
	quit    chan struct{} // closed when the shard ends
	running sync.WaitGroup
}

// start runs work in the background. Only the shard's loop may call it, because the loop also waits
// for the work to end.
func (t *tasks) start(work func()) { t.runner.start(&t.running, work) }

// begin counts work that runs elsewhere, until ended is called. Only the shard's loop may call it.
func (t *tasks) begin() (ended func()) {
	if t.runner.simulated() { // the work is a queued job, which cannot run while the loop waits
		return func() {}
	}
	t.running.Add(1)
	return t.running.Done
}

// resume is like start, but does nothing once the shard has ended. A [Waiter] must use it, because
// it is also called for the refusals of a closing shard.
func (t *tasks) resume(work func()) {
	if !t.closing() {
		t.start(work)
	}
}

// closing reports whether background work must stop.
func (t *tasks) closing() bool { return isClosed(t.quit) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// post queues the result of background work. It waits while the inbox is full, because the core
// would otherwise wait for that result forever.
func (t *tasks) post(e shard.Event, to Waiter) {
	for {
		err := t.inbox.post(e, to)
		if err == nil || err.Code != code.Overloaded {
			return
		}
		timer := time.NewTimer(err.RetryAfter)
		select {
		case <-timer.C:
		case <-t.quit:
			timer.Stop()
			return
		}
	}
}

// discard is a Waiter that discards the response.
type discard struct{}

func (discard) Answered(shard.Answer) {}
