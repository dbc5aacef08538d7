// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/wire/batch"
)

// minWait is the shortest wait that anything reacts to.
const minWait = 2 * TickInterval

// diskWatch shows other goroutines how long a replica, or a shard with one copy, has been waiting.
//
// It times whole iterations of the loop, not calls. An iteration blocks only on the disk, or on a lock
// whose holder does, so every file operation is covered and a new one needs no code here. Work that is
// long although the disk responds must report its progress, or it looks like a hang.
type diskWatch struct {
	host *Host
	ref  Ref
	// The times are on [Host.uptime], and zero while nothing runs.
	turn       atomic.Int64 // when the loop's iteration began or last made progress
	flush      atomic.Int64 // when the leader's background flush began
	recovering atomic.Bool  // the iteration opens or replays the log, or is queued to
	listed     bool         // in the host's watches; owned by the loop
}

// diskWait is a wait in progress.
type diskWait struct {
	ref        Ref
	took       time.Duration
	recovering bool
}

// uptime returns a positive, monotonic time.
func (h *Host) uptime() time.Duration { return h.cfg.Clock().Sub(h.disk.started) + 1 }

// beginTurn starts timing an iteration of the loop.
func (w *diskWatch) beginTurn() {
	if !w.listed {
		w.listed = true
		w.host.disk.list(w)
	}
	w.progress()
}

// progress reports that the iteration has completed a part of some long work.
func (w *diskWatch) progress() { w.turn.Store(int64(w.host.uptime())) }

// endTurn ends the iteration, and the watch if it was the last.
func (w *diskWatch) endTurn(last bool) {
	w.turn.Store(0)
	if last {
		w.host.disk.unlist(w)
	}
}

// beginRecovery is [Host.beginRecovery] for an iteration of the loop. Recoveries queue for a few
// slots, so the progress of any of them counts for all.
func (w *diskWatch) beginRecovery() (end func()) {
	w.recovering.Store(true)
	release := w.host.beginRecovery()
	return func() {
		release()
		w.progress()
		w.recovering.Store(false)
	}
}

// noteRecoveryProgress records that some log's recovery has advanced.
func (h *Host) noteRecoveryProgress() { h.disk.recovered.Store(int64(h.uptime())) }

// withProgress returns a visitor for a replay that reports each batch as progress. visit may
// be nil.
func (h *Host) withProgress(visit func(batch.Batch) error) func(batch.Batch) error {
	if visit == nil {
		return nil
	}
	return func(b batch.Batch) error {
		h.noteRecoveryProgress()
		return visit(b)
	}
}

// wait returns the longer of the waits of the loop and of the flush.
func (w *diskWatch) wait(now time.Duration) diskWait {
	wait := diskWait{ref: w.ref}
	if began := w.turn.Load(); began != 0 {
		if wait.recovering = w.recovering.Load(); wait.recovering {
			began = max(began, w.host.disk.recovered.Load())
		}
		wait.took = now - time.Duration(began)
	}
	if began := w.flush.Load(); began != 0 {
		wait.took = max(wait.took, now-time.Duration(began))
	}
	return wait
}

// diskWaits returns the waits that have lasted at least minWait, in order of shard.
func (h *Host) diskWaits() (waits []diskWait) {
	d, now := &h.disk, h.uptime()
	d.watchMu.Lock()
	defer d.watchMu.Unlock()
	for w := range d.watches {
		if wait := w.wait(now); wait.took >= minWait {
			waits = append(waits, wait)
		}
	}
	slices.SortFunc(waits, func(a, b diskWait) int { return compareRefs(a.ref, b.ref) })
	return waits
}

func (d *diskHealth) list(w *diskWatch) {
	d.watchMu.Lock()
	defer d.watchMu.Unlock()
	if d.watches == nil {
		d.watches = map[*diskWatch]struct{}{}
	}
	d.watches[w] = struct{}{}
}

func (d *diskHealth) unlist(w *diskWatch) {
	d.watchMu.Lock()
	defer d.watchMu.Unlock()
	delete(d.watches, w)
}
