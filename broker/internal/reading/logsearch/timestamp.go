// SPDX-License-Identifier: Apache-2.0

package logsearch

import (
	"context"
	"errors"

	"margay.dev/broker/internal/indexes/timeindex"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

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
