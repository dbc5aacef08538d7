// SPDX-License-Identifier: Apache-2.0

// Package logsearch finds offsets in a shard's log: of the next record that a Kafka consumer would get,
// of a record with a given timestamp, and of a relocated record by its append time. Each search reads
// the log on the caller's goroutine.
package logsearch

import (
	"context"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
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
