// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"sync"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/shards/scheduler"
	"margay.dev/storage"
)

// cycleFlush collects the flushes that replicas request during a cycle. It is safe for concurrent use.
type cycleFlush struct {
	store     *logstore.Store
	scheduler *scheduler.Scheduler // calls run at the end of each cycle; unused in a simulation

	mu       sync.Mutex
	requests []flushRequest // flushes requested in this cycle, at most one for each replica
}

type flushRequest struct {
	log  storage.Log
	done func(error) // receives the result; a failure poisons the log
	lone bool        // the log is a shard's only copy
}

func (f *cycleFlush) add(r flushRequest) {
	f.mu.Lock()
	f.requests = append(f.requests, r)
	first := len(f.requests) == 1
	f.mu.Unlock()
	switch runner := f.store.Runner; {
	case !first: // the run that is due for the first takes this one too
	case runner.Simulated(): // a simulation has no cycles
		runner.Start(nil, f.run)
	default: // the caller's turn may go on to wait for this flush
		f.scheduler.EnsureCycle()
	}
}

// run flushes the logs that have been added since its last call.
func (f *cycleFlush) run() {
	f.mu.Lock()
	requests := f.requests
	f.requests = nil
	f.mu.Unlock()
	var onDisk []flushRequest
	for _, r := range requests {
		if _, ok := r.log.(*storage.Disk); ok {
			onDisk = append(onDisk, r)
		} else {
			f.flushAlone(r) // a log in memory does not block
		}
	}
	switch len(onDisk) {
	case 0:
	case 1: // it may still share a frame with another cycle
		f.flushLast(onDisk[0])
	default:
		f.flushTogether(onDisk)
	}
}

func (f *cycleFlush) flushAlone(r flushRequest) { r.done(f.store.Flush(r.log)) }

// flushLast is like flushAlone, and lets the caller's goroutine run a lone copy's next turn at once. That is
// all its writer waits for. A member's turn waits for the scheduler, so that its peers' messages can join it.
func (f *cycleFlush) flushLast(r flushRequest) {
	err := f.store.Flush(r.log)
	if !r.lone || f.store.Runner.Simulated() {
		r.done(err)
		return
	}
	f.scheduler.Finish(func() { r.done(err) })
}

func (f *cycleFlush) flushTogether(requests []flushRequest) {
	disks := make([]*storage.Disk, len(requests))
	for i, r := range requests {
		disks[i] = r.log.(*storage.Disk)
	}
	f.store.FlushTogether(disks, func(i int, err error) { requests[i].done(err) })
}
