// SPDX-License-Identifier: Apache-2.0

// Package logsearch finds offsets in a shard's log: of the next record that a Kafka consumer would get,
// of a record with a given timestamp, and of a relocated record by its append time. Each search reads
// the log on the caller's goroutine.
package logsearch

import (
	"context"
	"errors"

	"margay.dev/broker/internal/indexes/timeindex"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Records reads single records of a shard, including those that compaction has relocated.
type Records interface {
	// Relocated lists up to limit relocated records, from an offset on; see [shard.Core.Relocated].
	Relocated(ctx context.Context, from uint64, limit int) (*shard.RelocatedPage, error)
	// Batch returns the committed batch at seq. If it was deleted, the error is [storage.ErrDropped].
	Batch(buf []byte, seq uint64) (batch.Batch, error)
}

// Shard is what every search needs to know of a shard.
type Shard interface {
	Records
	// View returns the shard's committed state.
	View() shard.View
	// Now returns the shard's time (us).
	Now() int64
	// Compacted reports whether the log is a cache or a queue, whose records may be relocated.
	Compacted() bool
	// SearchJob returns a job in the history pool for one search.
	SearchJob() *historypool.Job
}

// Timed is a shard that can be searched by timestamp.
type Timed interface {
	Shard
	// KeepsNewest reports whether the log is compacted by key.
	KeepsNewest() bool
}

// Timestamp returns the committed record that a query selects, if there is one. The first search builds
// the index times, and a later one continues that if ctx ends.
func Timestamp(ctx context.Context, s Timed, times *timeindex.Index, q control.TimeQuery) (m control.TimeMatch, found bool, err error) {
	job := s.SearchJob()
	for {
		v := s.View()
		match, found, err := times.Find(ctx, timeindex.Query{
			Millis: max(q.Millis, 0), Largest: q.Largest,
			StartSequence: v.Start.Sequence, StartOffset: v.Start.Offset, Mark: v.Mark, Now: s.Now(),
			Relocated: relocatedCheck(s), Job: job,
		})
		_, refused := errors.AsType[*code.Error](err)
		switch {
		case ctx.Err() != nil:
			return m, false, code.New(code.Unavailable, "search by timestamp: the log is still being indexed: %w", ctx.Err())
		case s.View().Start != v.Start: // records may have been deleted, or relocated beyond the mark
			continue
		case refused:
			return m, false, err
		case err != nil:
			return m, false, shardlog.ReadError(err)
		}
		return control.TimeMatch(match), found, nil
	}
}

// relocatedCheck returns the value of [timeindex.Query.Relocated].
func relocatedCheck(s Timed) func(offset uint64) (bool, error) {
	if !s.KeepsNewest() {
		// A consumer that resets by time, as franz-go does, would read from an earlier message up to the same
		// hole forever.
		return func(offset uint64) (bool, error) { return offset >= s.View().Unbroken, nil }
	}
	// A replay delivers all that is stored, unless it was trimmed.
	return func(offset uint64) (bool, error) { return offset >= s.View().Trimmed, nil }
}

var errNotRelocated = errors.New("the index points to a batch that does not contain the relocated record")

// FindRelocated reads the record of b with the given offset. It usually follows the last one read.
func FindRelocated(records *batch.Reader, b batch.Batch, offset uint64, rec *batch.Record) error {
	for range 2 {
		if found, err := records.Find(offset, rec); found || err != nil {
			return err
		}
		records.Reset(b)
	}
	return errNotRelocated
}

// RelocatedTime continues a search by append time that ended at the log's start, at offset end. It
// returns an offset up to which all records were appended before t (us). Append times rise with
// offsets, so it bisects.
func RelocatedTime(ctx context.Context, s Records, t int64, end uint64) (uint64, error) {
	low := uint64(0)
	for high := end; low < high; {
		middle := low + (high-low)/2
		page, err := s.Relocated(ctx, middle, 1)
		if err != nil {
			return 0, err
		}
		if len(page.Records) == 0 || page.Records[0].Offset >= high {
			high = middle
			continue
		}
		at := page.Records[0]
		b, err := s.Batch(nil, at.Sequence)
		if errors.Is(err, storage.ErrDropped) {
			break // a result that is too low is safe for readers and trims
		}
		records := b.Records()
		if err == nil {
			err = FindRelocated(records, b, at.Offset, new(batch.Record))
		}
		switch {
		case err != nil:
			return 0, shardlog.ReadError(err)
		case records.AppendTime() < t:
			low = at.Offset + 1
		default:
			high = middle
		}
	}
	return low, nil
}
