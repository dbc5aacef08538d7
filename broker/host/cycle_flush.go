// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"

	"margay.dev/broker/internal/scheduler"
	"margay.dev/storage"
)

// cycleFlush collects the flushes that replicas request during a cycle. It is safe for concurrent use.
type cycleFlush struct {
	store     *logStore
	scheduler *scheduler.Scheduler // calls run; unused in a simulation

	mu       sync.Mutex
	requests []flushRequest // flushes requested in this cycle, at most one for each replica
}

type flushRequest struct {
	log  storage.Log
	done func() // also after a failure, which poisons the log
}

func (f *cycleFlush) add(log storage.Log, done func()) {
	f.mu.Lock()
	f.requests = append(f.requests, flushRequest{log, done})
	first := len(f.requests) == 1
	f.mu.Unlock()
	switch runner := f.store.runner; {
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
		f.flushAlone(onDisk[0])
	default:
		f.flushTogether(onDisk)
	}
}

func (f *cycleFlush) flushAlone(r flushRequest) {
	_ = f.store.flushReplica(r.log) // the replica's next turn sees that the log is poisoned
	r.done()
}

// flushTogether flushes logs with one frame of the journal. Each log that the journal skips gets a
// goroutine, so that its disk delays no other.
func (f *cycleFlush) flushTogether(requests []flushRequest) {
	st := f.store
	disks, records := make([]*storage.Disk, len(requests)), make([]int64, len(requests))
	for i, r := range requests {
		state := r.log.State()
		disks[i], records[i] = r.log.(*storage.Disk), int64(state.NextOffset-state.FlushedOffset)
	}
	began, skipped := st.clock(), make([]bool, len(requests))
	st.dir.Journal().FlushLogs(disks, func(i int) {
		skipped[i] = true
		st.runner.Start(st.workers, func() { f.flushAlone(requests[i]) })
	})
	took := st.clock().Sub(began)
	for i, r := range requests {
		if !skipped[i] {
			_ = st.disk.CountWrite(nil) // before the confirmation, which a rollback of the directory must not hide
			st.metrics.flushed(records[i], took)
			r.done()
		}
	}
}
