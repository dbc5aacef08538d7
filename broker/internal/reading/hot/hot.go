// SPDX-License-Identifier: Apache-2.0

// Package hot holds the read caches that all shards of a broker share:
//
//   - [Values] has the values of records that are often read by key. [KeyMemory] lends it the memory
//     that the key indexes leave.
//   - [Batches] has the small batches that are often read by key.
//   - [Recent] has the batches that consumer groups are delivering.
//
// The caches are addressed by offset or sequence, not by key. A reader always finds the offset in the
// key index first, and a committed record never changes, so writes and expiry need no invalidation.
// Each address includes a number that is unique to one opening of a shard, because another opening
// may have different records at the same positions. All types are safe for concurrent use.
package hot

import (
	"bytes"
	"sync"
	"sync/atomic"

	"margay.dev/wire/batch"
)

const (
	// MaxValue is the size of the largest cached value, including its headers.
	MaxValue = 4 << 10

	cells      = 1<<17 - 1 // a prime, so that evenly spaced offsets do not collide
	tableBytes = cells * 12
	valueBytes = 80 // size of a Value
)

// ID identifies a committed record. Opening is unique to one opening of a shard, because another
// may have different records at the same offsets.
type ID struct{ Opening, Offset uint64 }

// cell returns the record's cell, and a tag that tells apart most records with that cell.
func (id ID) cell() (cell int, tag uint32) {
	h := id.Opening*0x9e3779b97f4a7c15 + id.Offset
	return int(h % cells), uint32(h/cells)<<1 | 1
}

// Value is the part of a record that the key index does not hold.
type Value struct {
	ID
	Generation    uint64
	AppendTime    int64
	Headers, Data []byte
}

func (v *Value) size() int64 { return int64(valueBytes + cap(v.Headers) + cap(v.Data)) }

// Values is a direct-mapped cache. It is safe for concurrent use, and reads take no lock. The zero
// value is empty and holds no memory.
type Values struct {
	table atomic.Pointer[table]
	bytes atomic.Int64

	mu     sync.Mutex // serializes changes
	victim int        // next cell to evict
}

type table struct {
	values [cells]atomic.Pointer[Value]
	missed [cells]uint32 // tag of the last record offered; guarded by mu
}

// Bytes returns the memory that the cache holds.
func (c *Values) Bytes() int64 { return c.bytes.Load() }

// Get returns a cached value, which must not be modified, or nil.
func (c *Values) Get(id ID) *Value {
	t := c.table.Load()
	if t == nil {
		return nil
	}
	cell, _ := id.cell()
	if v := t.values[cell].Load(); v != nil && v.ID == id {
		return v
	}
	return nil
}

// Offer reports that a value was read from the log. The cache copies it on the second offer, and
// evicts other values to stay within limit bytes.
func (c *Values) Offer(v Value, limit int64) {
	if len(v.Headers)+len(v.Data) > MaxValue || limit < 2*tableBytes || !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	t := c.table.Load()
	if t == nil {
		t = new(table)
		c.table.Store(t)
		c.bytes.Store(tableBytes)
	}
	cell, tag := v.cell()
	if t.missed[cell] != tag {
		t.missed[cell] = tag
		return
	}
	kept := v
	kept.Headers, kept.Data = bytes.Clone(v.Headers), bytes.Clone(v.Data)
	c.evict(t, cell)
	c.evictDownTo(t, limit-kept.size())
	c.bytes.Add(kept.size())
	t.values[cell].Store(&kept)
}

// Shrink evicts values until the cache holds at most limit bytes.
func (c *Values) Shrink(limit int64) {
	if c.Bytes() <= max(limit, 0) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if limit < tableBytes {
		c.table.Store(nil)
		c.bytes.Store(0)
		return
	}
	c.evictDownTo(c.table.Load(), limit)
}

// evictDownTo empties cells round-robin. The limit must be at least tableBytes.
func (c *Values) evictDownTo(t *table, limit int64) {
	for c.Bytes() > limit {
		c.evict(t, c.victim)
		c.victim = (c.victim + 1) % cells
	}
}

func (c *Values) evict(t *table, cell int) {
	if v := t.values[cell].Load(); v != nil {
		t.values[cell].Store(nil)
		t.missed[cell] = 0
		c.bytes.Add(-v.size())
	}
}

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
