// SPDX-License-Identifier: Apache-2.0

package hot

import "sync/atomic"

// maxValueBytes limits the cached values of all shards.
const maxValueBytes = 32 << 20

// Beyond their budget, dedup ids have a reserve of half its size. A shard may use it only while it holds less than
// one part in dedupShare of what is left. However many shards are busy, some thus remains for those with few ids.
const dedupShare = 16

// KeyMemory counts the memory of all key indexes against one limit. Cached values borrow what the
// indexes leave, so they never cause a key to be refused.
type KeyMemory struct {
	limit  int64
	used   atomic.Int64
	values Values
	dedups atomic.Int64 // bytes of dedup ids, which have a budget of their own
	saving atomic.Int64 // size of the indexes whose snapshots are being written
}

// NewKeyMemory returns a budget of limit bytes.
func NewKeyMemory(limit int64) *KeyMemory { return &KeyMemory{limit: limit} }

// Limit returns the bytes that the key indexes may use. The caller enforces it.
func (m *KeyMemory) Limit() int64 { return m.limit }

// Used returns the size of all key indexes.
func (m *KeyMemory) Used() int64 { return m.used.Load() }

// Grow counts a change in the size of a key index, evicts cached values if the index needs their
// memory, and returns the size of all indexes.
func (m *KeyMemory) Grow(n int64) (used int64) {
	used = m.used.Add(n)
	m.values.Shrink(m.valueLimit())
	return used
}

// Release stops counting n bytes of a key index.
func (m *KeyMemory) Release(n int64) { m.used.Add(-n) }

// GrowSaving counts a change in the size of the indexes whose snapshots are being written, and returns that size.
func (m *KeyMemory) GrowSaving(n int64) (all int64) { return m.saving.Add(n) }

// DedupLimit returns the budget for the dedup ids of all shards, which is in addition to the key indexes.
func (m *KeyMemory) DedupLimit() int64 { return m.limit / 2 }

// DedupsUsed returns the size of all dedup ids.
func (m *KeyMemory) DedupsUsed() int64 { return m.dedups.Load() }

// ResizeDedups counts a change in the size of a shard's dedup ids, and reports whether the shard has used up its share.
func (m *KeyMemory) ResizeDedups(from, to int64) (usedUp bool) {
	used, budget := m.dedups.Add(to-from), m.DedupLimit()
	return used >= budget && to*dedupShare >= budget+budget/2-used
}

// Value is [Values.Get].
func (m *KeyMemory) Value(id ID) *Value { return m.values.Get(id) }

// OfferValue is [Values.Offer] within the memory that is free now.
func (m *KeyMemory) OfferValue(v Value) { m.values.Offer(v, m.valueLimit()) }

func (m *KeyMemory) valueLimit() int64 {
	return min(maxValueBytes, m.limit/8, m.limit-m.used.Load())
}
