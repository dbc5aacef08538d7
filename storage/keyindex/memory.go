// SPDX-License-Identifier: Apache-2.0

package keyindex

import "math/bits"

// The index uses this much memory, in bytes:
//
//	per key    its length, rounded up by the allocator
//	           + 48 for its item
//	           + 16 for its pointer in a tree node that is at least half full
//	           + 16 for the expiry tree, if it expires
//	           + 32 for the tree by offset, if compaction has relocated its record
//	per cell   12, with 1.25 to 1.6 cells per key
//	once       4 KiB
//
// That is 79 to 131 bytes in addition to the key. While a snapshot is open, changed entries are
// copied, which can double the total. TestReportedMemoryIsAccurate checks these figures.
const (
	itemBytes  = 48
	orderBytes = 16
	baseBytes  = 4 << 10

	relocatedBytes = 32
)

// Bytes returns the index's memory use, accurate to about 15 percent.
func (x *Index) Bytes() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return baseBytes + x.keyBytes + int64(x.items.cells)*cellBytes +
		int64(x.items.count)*(itemBytes+orderBytes) + int64(tree(x.due).Len())*orderBytes +
		int64(tree(x.relocated.byOffset).Len())*relocatedBytes
}

// KeyBytes returns the part of [Index.Bytes] that the keys themselves take. Unlike that, it is the same in every run.
func (x *Index) KeyBytes() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.keyBytes
}

// allocated estimates the allocator's size class for n bytes. Classes are about an eighth of a
// power of two apart.
func allocated(n int) int64 {
	step := max(8, 1<<max(0, bits.Len(uint(n))-4))
	return int64((n + step - 1) / step * step)
}
