// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

const (
	objectRange   = 4 << 20 // bytes of each request
	objectTimeout = time.Minute
)

// scanObjects visits the batches of the selected objects that precede the files, from an offset on. The log's
// own rows name them, so another history's objects are never read.
func (s *shard) scanObjects(ctx context.Context, from uint64, visit func(batch.Batch) error) error {
	firstFile, _, _ := segment.ParseName(s.segments()[0].File)
	each := func(b batch.Batch, _ int64) error { return visit(b) }
	for _, row := range s.rows {
		if row.FromSequence >= firstFile || row.ToOffset <= from || row.FromOffset >= s.To {
			continue
		}
		name := tier.NameOf(s.report.ID, s.Shard, row).String()
		object := &objectReader{size: row.SegmentBytes, get: func(offset, length int64) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, objectTimeout)
			defer cancel()
			return tier.GetExact(ctx, s.store, name, offset, length)
		}}
		_, err := segment.Read(object, row.SegmentBytes, segment.Options{Base: row.FromSequence, Visit: each, Beyond: each})
		// Later records must wait, because the producer could not return to these.
		if errors.Is(err, tier.ErrNotFound) {
			return fmt.Errorf("read offsets %d to %d: %w; if the source had a tier.url, give its configuration with --config",
				row.FromOffset, row.ToOffset-1, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// objectReader reads an object in ranges of [objectRange], and keeps the latest.
type objectReader struct {
	get  func(offset, length int64) ([]byte, error)
	size int64

	from int64
	data []byte
}

// ReadAt implements [io.ReaderAt] for ranges within the object.
func (r *objectReader) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset < r.from || offset+int64(len(p)) > r.from+int64(len(r.data)) {
		r.from = offset
		if r.data, err = r.get(offset, max(int64(len(p)), min(objectRange, r.size-offset))); err != nil {
			return 0, err
		}
	}
	return copy(p, r.data[offset-r.from:]), nil
}
