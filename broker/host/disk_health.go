// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/storage"
)

const (
	// hungAfter is how long a shard may wait for the disk before it is reported as hung.
	hungAfter = 5 * time.Second
	// recoveryLogEvery is the interval between progress lines while many logs are recovered.
	recoveryLogEvery = 3 * time.Second
)

// diskHealth tracks the shards that stay open although their file operations fail or hang.
type diskHealth struct {
	started   time.Time     // see [Host.uptime]
	writes    atomic.Uint64 // counts the calls that changed a log or a record
	recovered atomic.Int64  // the uptime at which a recovery last made progress
	slow      atomic.Bool   // see [Cluster.reviewDisk]

	watchMu sync.Mutex // separate, so that a search of all watches delays no write
	watches map[*diskWatch]struct{}

	mu     sync.Mutex
	failed map[Ref]error // until a write succeeds or the shard is removed
}

// countWrite counts a call that changed a log or a record, unless it failed. It returns err.
func (d *diskHealth) countWrite(err error) error {
	if err == nil {
		d.writes.Add(1)
	}
	return err
}

// flushLog flushes a shard's log through the committer.
func (h *Host) flushLog(l storage.Log) (length uint64, err error) {
	length, err = h.committer.Flush(l)
	return length, h.disk.countWrite(err)
}

// failing reports whether the latest write of any shard has failed.
func (d *diskHealth) failing() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.failed) > 0
}

// noteWrite records the result of a shard's latest write. A poisoned log and a full disk are
// reported elsewhere and recover without another write. An exhausted quota is not, because the
// disk still shows free space.
func (h *Host) noteWrite(ref Ref, err error) {
	if errors.Is(err, storage.ErrFull) {
		if free, freeErr := h.space.fs.Free(h.space.dir); freeErr == nil && free < h.space.reserve+maxRound {
			err = nil
		}
	}
	d := &h.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil || errors.Is(err, storage.ErrPoisoned) {
		delete(d.failed, ref)
		return
	}
	if d.failed == nil {
		d.failed = map[Ref]error{}
	}
	d.failed[ref] = err
}

// unwritable returns the reason for each shard whose writes fail or hang.
func (h *Host) unwritable() map[Ref]string {
	d, reasons := &h.disk, h.hungShards()
	d.mu.Lock()
	defer d.mu.Unlock()
	for ref, err := range d.failed {
		reasons[ref] = cmp.Or(reasons[ref], "its last write failed: "+h.faultText(err))
	}
	return reasons
}

// hungShards returns the reason for each shard with a file operation that does not return. A recovery
// may be long without being hung, and is reported as an opening.
func (h *Host) hungShards() map[Ref]string {
	reasons := map[Ref]string{}
	for _, w := range h.diskWaits() {
		if w.took >= hungAfter && !w.recovering {
			reasons[w.ref] = fmt.Sprintf("a file operation has been waiting for the disk for %v", w.took.Round(time.Second))
		}
	}
	return reasons
}

// recoveries counts the logs that are being recovered or waiting for it.
type recoveries struct {
	mu      sync.Mutex
	pending int
	logged  time.Time
}

// noteRecoveries adjusts the count and logs it periodically. Storage logs the progress of a single
// slow recovery; this covers a long series of quick ones.
func (h *Host) noteRecoveries(delta int) {
	if delta < 0 {
		h.noteRecoveryProgress()
	}
	r, now := &h.recoveries, h.cfg.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == 0 {
		r.logged = now
	}
	if r.pending += delta; now.Sub(r.logged) >= recoveryLogEvery {
		r.logged = now
		h.log.Info("recovering shards", "remaining", r.pending)
	}
}
