// SPDX-License-Identifier: Apache-2.0

package logsearch

import (
	"context"
	"errors"

	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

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
