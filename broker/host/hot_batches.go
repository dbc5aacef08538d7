// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"sync/atomic"

	"margay.dev/wire/batch"
)

const (
	hotSlots = 2048
	hotBatch = 17 << 10 // largest cached batch; the cache holds at most 34 MiB
)

// hotBatches is a lock-free, direct-mapped cache of verified batches that are often read by key.
// Committed batches never change, so it needs no invalidation.
type hotBatches struct{ slots [hotSlots]hotSlot }

type hotSlot struct {
	kept   atomic.Pointer[cachedBatch]
	missed atomic.Uint64 // hash of the last miss; a batch is cached on its second read
}

type cachedBatch struct {
	opening, sequence uint64
	batch             batch.Batch
}

// slot hashes a batch to its slot. The opening number identifies the shard.
func (h *hotBatches) slot(opening, sequence uint64) (*hotSlot, uint64) {
	x := (opening<<40 ^ sequence) * 0x9e3779b97f4a7c15
	return &h.slots[x>>53], x | 1
}

// get returns a cached batch, or nil.
func (h *hotBatches) get(opening, sequence uint64) batch.Batch {
	slot, _ := h.slot(opening, sequence)
	if k := slot.kept.Load(); k != nil && k.opening == opening && k.sequence == sequence {
		return k.batch
	}
	return nil
}

// read records that a batch was read from the log.
func (h *hotBatches) read(opening, sequence uint64, b batch.Batch) {
	if len(b) > hotBatch {
		return
	}
	slot, x := h.slot(opening, sequence)
	if slot.missed.Swap(x) == x {
		slot.kept.Store(&cachedBatch{opening, sequence, bytes.Clone(b)})
	}
}
