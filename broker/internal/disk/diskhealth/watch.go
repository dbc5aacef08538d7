// SPDX-License-Identifier: Apache-2.0

package diskhealth

import (
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// minWait is the shortest wait that anything reacts to.
const minWait = 2 * ReviewInterval

// Watch shows other goroutines how long a replica has been waiting.
//
// It times whole iterations of the loop, not calls. An iteration blocks only on the disk, or on a lock
// whose holder does, so every file operation is covered and a new one needs no code here. Work that is
// long although the disk responds must call [Watch.Progress], or it looks like a hang.
type Watch struct {
	monitor *Monitor
	ref     control.ShardRef
	// The times are on [Monitor.uptime], and zero while nothing runs.
	turn       atomic.Int64 // when the loop's iteration began or last made progress
	flush      atomic.Int64 // when the leader's background flush began
	recovering atomic.Bool  // the iteration opens or replays the log, or is queued to
	listed     bool         // the monitor knows the watch; owned by the loop
}

// wait is a wait in progress.
type wait struct {
	ref        control.ShardRef
	took       time.Duration
	recovering bool
}

// NewWatch returns a watch for a shard's loop. The monitor learns of it at the first iteration, so a
// shard that never runs needs no cleanup.
func (m *Monitor) NewWatch(ref control.ShardRef) *Watch { return &Watch{monitor: m, ref: ref} }

// BeginTurn starts timing an iteration of the loop.
func (w *Watch) BeginTurn() {
	if !w.listed {
		w.listed = true
		w.monitor.list(w)
	}
	w.Progress()
}

// Progress reports that the iteration has completed a part of some long work.
func (w *Watch) Progress() { w.turn.Store(int64(w.monitor.uptime())) }

// EndTurn ends the iteration, and the watch if it was the last.
func (w *Watch) EndTurn(last bool) {
	w.turn.Store(0)
	if last {
		w.monitor.unlist(w)
	}
}

// BeginFlush starts timing a flush that runs concurrently with the loop.
func (w *Watch) BeginFlush() { w.flush.Store(int64(w.monitor.uptime())) }

// EndFlush ends that flush.
func (w *Watch) EndFlush() { w.flush.Store(0) }

// BeginRecovery is [Monitor.BeginRecovery] for an iteration of the loop.
func (w *Watch) BeginRecovery() (end func()) {
	w.recovering.Store(true)
	release := w.monitor.BeginRecovery()
	return func() {
		release()
		w.Progress() // first, or the whole recovery would briefly count as a hang
		w.recovering.Store(false)
	}
}

// wait returns the longer of the waits of the loop and of the flush.
func (w *Watch) wait(now time.Duration) wait {
	longest := wait{ref: w.ref}
	if began := w.turn.Load(); began != 0 {
		longest.recovering = w.recovering.Load()
		if longest.recovering {
			// Recoveries queue for a few permits, so the progress of any of them counts for all.
			began = max(began, w.monitor.recoveries.advanced.Load())
		}
		longest.took = now - time.Duration(began)
	}
	if began := w.flush.Load(); began != 0 {
		longest.took = max(longest.took, now-time.Duration(began))
	}
	return longest
}

// waits returns the waits that have lasted at least minWait, in order of shard.
func (m *Monitor) waits() (waits []wait) {
	now := m.uptime()
	m.watchMu.Lock()
	defer m.watchMu.Unlock()
	for w := range m.watches {
		if longest := w.wait(now); longest.took >= minWait {
			waits = append(waits, longest)
		}
	}
	slices.SortFunc(waits, func(a, b wait) int { return brokerapi.CompareShards(a.ref, b.ref) })
	return waits
}

func (m *Monitor) list(w *Watch) {
	m.watchMu.Lock()
	defer m.watchMu.Unlock()
	m.watches[w] = struct{}{}
}

func (m *Monitor) unlist(w *Watch) {
	m.watchMu.Lock()
	defer m.watchMu.Unlock()
	delete(m.watches, w)
}
