// SPDX-License-Identifier: Apache-2.0

package hot

import (
	"bytes"
	"sync/atomic"

	"margay.dev/wire/batch"
)

const (
	batchSlots = 2048
	maxBatch   = 17 << 10 // largest cached batch; the cache holds at most 34 MiB
)

// Batches is a lock-free, direct-mapped cache of verified batches that are often read by key.
// Committed batches never change, so it needs no invalidation.
type Batches struct{ slots [batchSlots]batchSlot }

type batchSlot struct {
	kept   atomic.Pointer[cachedBatch]
	missed atomic.Uint64 // hash of the last miss; a batch is cached on its second read
}

type cachedBatch struct {
	opening, sequence uint64
	batch             batch.Batch
}

// slot hashes a batch to its slot. The opening number identifies the shard.
func (c *Batches) slot(opening, sequence uint64) (*batchSlot, uint64) {
	x := (opening<<40 ^ sequence) * 0x9e3779b97f4a7c15
	return &c.slots[x>>53], x | 1 // never zero, which is an unused slot
}

// Get returns a cached batch, or nil.
func (c *Batches) Get(opening, sequence uint64) batch.Batch {
	slot, _ := c.slot(opening, sequence)
	if k := slot.kept.Load(); k != nil && k.opening == opening && k.sequence == sequence {
		return k.batch
	}
	return nil
}

// Offer reports that a batch was read from the log. The cache copies it on the second offer, so that
// a scan does not evict the batches that are in demand.
func (c *Batches) Offer(opening, sequence uint64, b batch.Batch) {
	if len(b) > maxBatch {
		return
	}
	slot, x := c.slot(opening, sequence)
	previous := slot.missed.Swap(x)
	if previous == x {
		slot.kept.Store(&cachedBatch{opening, sequence, bytes.Clone(b)})
	}
}
