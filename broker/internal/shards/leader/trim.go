// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"
	"errors"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
)

// Trim deletes the records below offset. It returns the log's new first offset once that is
// committed.
func (s *Shard) Trim(ctx context.Context, offset uint64) (earliest uint64, err error) {
	var seq uint64
	if v := s.View(); offset > v.Start.Offset {
		files := s.log.Load()
		if files == nil {
			return 0, v.OutOfRange(offset)
		}
		// The lookup may read the disk, so it stays off the shard's loop. A record's sequence
		// never changes. Below the files, the core uses the manifest, so a trim needs no store.
		seq, err = files.FindOffset(offset)
		switch {
		case errors.Is(err, storage.ErrDropped):
			seq = 0
		case errors.Is(err, storage.ErrOutOfRange):
			return 0, v.OutOfRange(offset)
		case err != nil:
			return 0, shardlog.ReadError(s.log.Check(err))
		}
	}
	a, err := s.Do(ctx, func(to any) shard.Event { return &shard.Trim{Offset: offset, Sequence: seq, To: to} })
	if err != nil {
		return 0, err
	}
	return a.Ack.BaseOffset, nil
}

// TrimTime deletes the records appended before t, in Unix microseconds.
func (s *Shard) TrimTime(ctx context.Context, t int64) (earliest uint64, err error) {
	ceiling := s.View().Ceiling
	offset, err := s.Reader(nil).FindTime(ctx, t)
	if err != nil {
		return 0, shardlog.ReadError(err)
	}
	if start := s.View().Start.Offset; s.cfg.KeepUnsettled && offset <= start {
		if offset, err = s.FindRelocatedTime(ctx, t, start); err != nil {
			return 0, err
		}
	}
	return s.Trim(ctx, min(offset, ceiling))
}

// TrimKeys is [Shard.Trim] for a cache. It also deletes the keys whose values are below offset; see
// [shard.TrimKeys].
func (s *Shard) TrimKeys(ctx context.Context, offset uint64) (earliest uint64, err error) {
	return s.keys.Trim(ctx, offset, s.Now())
}
