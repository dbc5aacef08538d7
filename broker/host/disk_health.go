// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"margay.dev/storage"
)

const (
	// hungAfter is how long a write or flush may take before it is reported as hung.
	hungAfter = 5 * time.Second
	// opStore names a write of the promise file.
	opStore = "write of the election state"
	// recoveryLogEvery is the interval between progress lines while many logs are recovered.
	recoveryLogEvery = 3 * time.Second
)

// diskCall identifies a write or flush in progress. A shard has at most one of each.
type diskCall struct {
	ref Ref
	op  string
}

// diskHealth tracks the shards that stay open although their writes fail or hang.
type diskHealth struct {
	mu      sync.Mutex
	running map[diskCall]time.Time
	writes  uint64        // counts the calls that changed a log or a record
	failed  map[Ref]error // until a write succeeds or the shard is removed
}

// watchDisk times a disk call, so that Report can see it hang.
func (h *Host) watchDisk(ref Ref, op string, call func() error) error {
	d, key, now := &h.disk, diskCall{ref, op}, h.cfg.Clock()
	d.mu.Lock()
	if d.running == nil {
		d.running = map[diskCall]time.Time{}
	}
	d.running[key] = now
	d.mu.Unlock()
	err := call()
	d.mu.Lock()
	if delete(d.running, key); err == nil {
		d.writes++
	}
	d.mu.Unlock()
	return err
}

func (d *diskHealth) writeCount() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.writes
}

// flushLog flushes a shard's log through the committer.
func (h *Host) flushLog(ref Ref, l storage.Log) (length uint64, err error) {
	err = h.watchDisk(ref, "flush", func() error {
		length, err = h.committer.Flush(l)
		return err
	})
	return length, err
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

// hungShards returns the reason for each shard with a write or flush that does not return.
func (h *Host) hungShards() map[Ref]string {
	d, now, reasons := &h.disk, h.cfg.Clock(), map[Ref]string{}
	d.mu.Lock()
	defer d.mu.Unlock()
	for call, began := range d.running {
		if took := now.Sub(began); took >= hungAfter {
			reasons[call.ref] = fmt.Sprintf("a %s has been waiting for the disk for %v", call.op, took.Round(time.Second))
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
