// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"context"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// Indexed is a [Log] as the time index reads it.
type Indexed struct{ Log *Log }

// Segments lists the log's files. The log must exist.
func (x Indexed) Segments() []storage.SegmentInfo { return x.Log.Load().Segments() }

// Read is [Reader.Read] for one chunk.
func (x Indexed) Read(ctx context.Context, job *historypool.Job, seq, until uint64) ([]byte, error) {
	return x.Log.Reader(job).Read(ctx, seq, until, chunkBytes)
}

// Rows lists the log's segments in the store.
func (x Indexed) Rows() []batch.TierRow {
	if m := x.Log.manifest(); m != nil {
		return m.Rows
	}
	return nil
}

// TimeIndex is [Reader.TimeIndex].
func (x Indexed) TimeIndex(ctx context.Context, job *historypool.Job, row batch.TierRow) ([]byte, error) {
	return x.Log.Reader(job).TimeIndex(ctx, row)
}
