// SPDX-License-Identifier: Apache-2.0

package hot

import (
	"bytes"
	"sync/atomic"

	"margay.dev/wire/batch"
)

const (
	batchCells = 2048
	maxBatch   = 17 << 10 // largest cached batch; the cache holds at most 34 MiB
)

// Batches is a lock-free, direct-mapped cache of verified batches that are often read by key.
// Committed batches never change, so it needs no invalidation.
type Batches struct{ cells [batchCells]batchCell }

type batchCell struct {
	kept   atomic.Pointer[cachedBatch]
	missed atomic.Uint64 // hash of the last miss; a batch is cached on its second read
}

type cachedBatch struct {
	opening, sequence uint64
	batch             batch.Batch
}

// cell hashes a batch to its cell. The opening number identifies the shard.
func (c *Batches) cell(opening, sequence uint64) (*batchCell, uint64) {
	x := (opening<<40 ^ sequence) * 0x9e3779b97f4a7c15
	return &c.cells[x>>53], x | 1 // never zero, which is an unused cell
}

// Get returns a cached batch, or nil.
func (c *Batches) Get(opening, sequence uint64) batch.Batch {
	cell, _ := c.cell(opening, sequence)
	if k := cell.kept.Load(); k != nil && k.opening == opening && k.sequence == sequence {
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
	cell, x := c.cell(opening, sequence)
	previous := cell.missed.Swap(x)
	if previous == x {
		cell.kept.Store(&cachedBatch{opening, sequence, bytes.Clone(b)})
	}
}
