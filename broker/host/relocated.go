// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Compacted reports whether the log is a cache or a queue, whose records may be relocated.
func (s *Shard) Compacted() bool { return s.cfg.KeepNewest || s.cfg.KeepUnsettled }

// Relocated calls [shard.Core.Relocated] on the shard's loop.
func (s *Shard) Relocated(ctx context.Context, from uint64, limit int) (*shard.RelocatedPage, error) {
	var page shard.RelocatedPage
	var refused *code.Error
	if err := s.Ask(ctx, func(c *shard.Core) { page, refused = c.Relocated(from, limit) }); err != nil {
		return nil, err
	}
	if refused != nil {
		return nil, refused.With(code.DetailShard, uint64(s.Ref.Shard))
	}
	return &page, nil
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

// FindRelocatedTime continues a [Shard.FindTime] that ended at the log's start, at offset end. It
// returns an offset up to which all records were appended before t (us). Append times rise with
// offsets, so it bisects.
func (s *Shard) FindRelocatedTime(ctx context.Context, t int64, end uint64) (uint64, error) {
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
			return 0, ReadError(err)
		case records.AppendTime() < t:
			low = at.Offset + 1
		default:
			high = middle
		}
	}
	return low, nil
}
