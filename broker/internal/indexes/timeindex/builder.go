// SPDX-License-Identifier: Apache-2.0

package timeindex

import "margay.dev/wire/batch"

// Builder builds the time index of a sealed segment for its object in a store. The zero value is
// ready for use.
type Builder struct {
	segment segmentIndex
}

// Add describes the segment's next batch.
func (b *Builder) Add(next batch.Batch) error {
	if len(b.segment.blocks) == 0 {
		b.segment.total = newBlock(next.Sequence())
	}
	return b.segment.add(next)
}

// MaxMillis returns the greatest timestamp of the records, in Unix milliseconds, and at least -1.
func (b *Builder) MaxMillis() int64 {
	return max(b.segment.total.Original.MaxMillis, b.segment.total.Relocated.MaxMillis)
}

// Encode returns the index in the format of its file. row describes the segment.
func (b *Builder) Encode(id batch.LogID, shard uint32, row batch.TierRow) []byte {
	f := files{id: id, shard: shard}
	return f.encode(infoOf(row), b.segment.blocks)
}
