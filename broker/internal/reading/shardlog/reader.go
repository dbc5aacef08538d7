// SPDX-License-Identifier: Apache-2.0

package shardlog

import (
	"context"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// Reader reads both tiers of a [Log] as if they were one disk: its calls block while the store delivers.
// A shard's turn must therefore never use one.
//
// A call waits for at most [tierread.Patience], and not beyond the end of its context or of the shard. The
// damage that it finds is recorded, as by [Log.Check].
type Reader struct {
	log *Log
	job *historypool.Job
}

// Reader returns a reader that frees the permit of job while it waits. A caller without a job passes nil.
func (l *Log) Reader(job *historypool.Job) Reader { return Reader{l, job} }

// Read is [Log.Read]. Once the shard has ended, its error is [ErrClosing].
func (r Reader) Read(ctx context.Context, seq, until uint64, maxBytes int) ([]byte, error) {
	if r.log.closing() {
		return nil, ErrClosing
	}
	return await(ctx, r, func() ([]byte, error) { return r.log.Read(nil, seq, until, maxBytes) })
}

// Find is [Log.Find].
func (r Reader) Find(ctx context.Context, offset uint64) (uint64, error) {
	return await(ctx, r, func() (uint64, error) { return r.log.Find(offset) })
}

// FindTime is [Log.FindTime].
func (r Reader) FindTime(ctx context.Context, t int64) (uint64, error) {
	return await(ctx, r, func() (uint64, error) { return r.log.FindTime(t) })
}

// TimeIndex is [tierread.Archive.TimeIndex].
func (r Reader) TimeIndex(ctx context.Context, row batch.TierRow) ([]byte, error) {
	return await(ctx, r, func() ([]byte, error) { return r.log.Archive.TimeIndex(row) })
}

func await[T any](ctx context.Context, r Reader, read func() (T, error)) (T, error) {
	result, err := tierread.Await(ctx, r.job, read)
	return result, r.log.Check(err)
}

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
