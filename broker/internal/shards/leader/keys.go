// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/internal/indexes/newestindex"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/code"
)

// Keys returns the index of each key's newest committed record. Call it for every read, because an
// unused on-demand index is dropped. While the index is being built, the error is [code.Opening].
func (s *Shard) Keys(ctx context.Context) (*keyindex.Index, *code.Error) {
	return s.keys.Index(ctx, s.Now())
}

// NewestRecords returns an index of each key's newest record, which reflects at least the returned
// view. The entry of a tombstone has expired. While the index is being built, the error is
// [code.Opening].
func (s *Shard) NewestRecords(ctx context.Context) (*keyindex.Index, shard.View, *code.Error) {
	index, _, v, err := s.NewestRecordsWithTimes(ctx)
	return index, v, err
}

// NewestRecordsWithTimes is like [Shard.NewestRecords]. The times cover every record that the caller
// finds in the index afterwards.
func (s *Shard) NewestRecordsWithTimes(ctx context.Context) (*keyindex.Index, *newestindex.StagedTimes, shard.View, *code.Error) {
	if v := s.View(); v.Tiered() {
		return nil, nil, v, shard.ErrTieredKeys()
	}
	return s.newest.Records(ctx, s.hub.Err)
}

// Forgotten returns an append time (us) up to which [Shard.NewestRecords] may lack a key's newest
// record, or 0 if it lacks none. Call it after reading the index, because the time rises.
func (s *Shard) Forgotten() (int64, *code.Error) { return s.newest.Forgotten(s.cfg.KeepNewest) }

// HotValue returns the cached value of the committed record at offset, or nil.
func (s *Shard) HotValue(offset uint64) *hot.Value {
	return s.keys.Memory.Value(hot.ID{Opening: s.log.Opening, Offset: offset})
}

// OfferValue reports that a get read the committed record at offset from the log. It does not
// retain v's slices.
func (s *Shard) OfferValue(offset uint64, v hot.Value) {
	v.ID = hot.ID{Opening: s.log.Opening, Offset: offset}
	s.keys.Memory.OfferValue(v)
}
