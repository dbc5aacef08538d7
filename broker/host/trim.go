// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"path"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/code"
)

// Trim deletes the records below offset. It returns the log's new first offset once that is
// committed.
func (s *Shard) Trim(ctx context.Context, offset uint64) (earliest uint64, err error) {
	var seq uint64
	if v := s.View(); offset > v.Start.Offset {
		// The lookup may read the disk, so it stays off the shard's loop. A record's sequence
		// never changes.
		if seq, err = s.Find(offset); err != nil && !errors.Is(err, storage.ErrDropped) {
			if errors.Is(err, storage.ErrOutOfRange) {
				return 0, v.OutOfRange(offset)
			}
			return 0, ReadError(err)
		}
		if s.log.Load() == nil {
			return 0, v.OutOfRange(offset)
		}
	}
	a, err := s.Do(ctx, func(to any) shard.Event { return &shard.Trim{Offset: offset, Sequence: seq, To: to} })
	if err != nil {
		return 0, err
	}
	return a.Ack.BaseOffset, nil
}

// Bounds of one page of [Shard.TrimKeys], and so of the delay that it adds to a publish.
const (
	trimKeysVisited = 1024
	trimKeysBytes   = 256 << 10 // one key may exceed it
)

// TrimKeys is [Shard.Trim] for a cache. It also deletes the keys whose values are below offset; see
// [shard.TrimKeys].
func (s *Shard) TrimKeys(ctx context.Context, offset uint64) (earliest uint64, err error) {
	if v := s.View(); offset > v.Ceiling { // the walk would miss records that commit meanwhile
		return 0, v.OutOfRange(offset)
	}
	index, refused := s.Keys(ctx)
	if refused != nil {
		return 0, refused
	}
	var after string
	for begun, last := false, false; !last; begun = true {
		page := &shard.TrimKeys{Offset: offset, Last: true}
		visited, size := 0, 0
		index.Ascend("", after, begun, func(key string, e keyindex.Entry) bool {
			if visited == trimKeysVisited || size >= trimKeysBytes {
				page.Last = false
				return false
			}
			visited++
			after = key
			if e.Offset < offset {
				page.Keys = append(page.Keys, []byte(key))
				size += len(key)
			}
			return true
		})
		last = page.Last
		if len(page.Keys) == 0 && !last {
			continue
		}
		_, err := s.Do(ctx, func(to any) shard.Event {
			page.To = to
			return page
		})
		if err != nil {
			return 0, err
		}
	}
	return max(s.View().Earliest, offset), nil
}

// TrimTime deletes the records appended before t, in Unix microseconds.
func (s *Shard) TrimTime(ctx context.Context, t int64) (earliest uint64, err error) {
	ceiling := s.View().Ceiling
	offset, err := s.FindTime(t)
	if err != nil {
		return 0, ReadError(err)
	}
	if start := s.View().Start.Offset; s.cfg.KeepUnsettled && offset <= start {
		if offset, err = s.FindRelocatedTime(ctx, t, start); err != nil {
			return 0, err
		}
	}
	return s.Trim(ctx, min(offset, ceiling))
}

// ReadError converts a storage error into an error for clients.
func ReadError(err error) *code.Error {
	if corrupt, ok := errors.AsType[*storage.CorruptError](err); ok {
		c := *corrupt
		c.File = path.Base(c.File) // a client need not know where the node keeps its files
		return code.New(code.Quarantined, "the log is damaged: %w", &c)
	}
	return code.New(code.Unavailable, "the log cannot be read: %w", err)
}
