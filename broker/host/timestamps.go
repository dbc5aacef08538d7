// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"

	"margay.dev/broker/internal/timeindex"
	"margay.dev/storage"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// FindTimestamp returns the committed record that a query selects, if there is one. It reads the log on
// the caller's goroutine. The first search indexes the log, and a later one continues that if ctx ends.
// The caller must check the lease afterwards.
func (s *Shard) FindTimestamp(ctx context.Context, q control.TimeQuery) (m control.TimeMatch, found bool, err error) {
	if s.log.Load() == nil {
		return m, false, nil
	}
	if s.cfg.Memory {
		return m, false, code.New(code.BadRequest, "search by timestamp: the log is in memory")
	}
	for {
		v := s.View()
		match, found, err := s.times.Find(ctx, timeindex.Query{
			Millis: max(q.Millis, 0), Largest: q.Largest,
			StartSequence: v.Start.Sequence, StartOffset: v.Start.Offset, Mark: v.Mark, Now: s.Now(), Relocated: s.relocatedCheck(ctx),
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
			return m, false, ReadError(err)
		}
		return control.TimeMatch(match), found, nil
	}
}

// relocatedCheck returns the value of [timeindex.Query.Relocated].
func (s *Shard) relocatedCheck(ctx context.Context) func(offset uint64) (bool, error) {
	switch {
	case s.cfg.KeepNewest: // a replay delivers all that is stored, unless it was trimmed
		return func(offset uint64) (bool, error) { return offset >= s.View().Trimmed, nil }
	case s.cfg.KeepUnsettled:
		return func(offset uint64) (bool, error) {
			page, err := s.Relocated(ctx, offset, 1)
			return err == nil && len(page.Records) > 0 && page.Records[0].Offset == offset, err
		}
	}
	return nil
}

// indexedLog implements [timeindex.Log].
type indexedLog struct{ log *shardLog }

func (l indexedLog) Segments() []storage.SegmentInfo { return l.log.Load().Segments() }

func (l indexedLog) Read(seq, until uint64) ([]byte, error) {
	if isClosed(l.log.quit) { // readChunk might still win a slot, and the shard waits for the search
		return nil, errClosing
	}
	chunk, err := l.log.readChunk(seq, until)
	return chunk, l.log.check(err)
}
