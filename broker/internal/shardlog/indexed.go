// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// Indexed is a [Log] as the time index reads it.
type Indexed struct{ Log *Log }

// Segments lists the log's files. The log must exist.
func (x Indexed) Segments() []storage.SegmentInfo { return x.Log.Load().Segments() }

// Read is like [Log.ReadChunk], but checks the error.
func (x Indexed) Read(seq, until uint64) ([]byte, error) {
	chunk, err := x.Log.ReadChunk(seq, until)
	return chunk, x.Log.Check(err)
}

// Rows lists the log's segments in the store.
func (x Indexed) Rows() []batch.TierRow {
	if m := x.Log.manifest(); m != nil {
		return m.Rows
	}
	return nil
}

// TimeIndex is [tierread.Archive.TimeIndex].
func (x Indexed) TimeIndex(row batch.TierRow) ([]byte, error) { return x.Log.Archive.TimeIndex(row) }
