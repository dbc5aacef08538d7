// SPDX-License-Identifier: Apache-2.0

package keyindex

import (
	"fmt"
	"math"
	"time"

	"margay.dev/wire/batch"
)

// recordOverhead is the approximate encoded size of a record without its key, headers and value.
const recordOverhead = 8

// Apply updates the index with a committed batch and advances [Index.AsOf] past it. A batch that
// was already applied is ignored. An error means that the batch is damaged, and the index is
// unchanged.
//
// An expired record is indexed like any other, until its tombstone removes it.
func (x *Index) Apply(b batch.Batch) error {
	// A first pass validates the batch before anything changes, and computes the total for share.
	plain, err := plainSize(b)
	if err != nil {
		return fmt.Errorf("apply batch %d to key index: %w", b.Sequence(), err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if b.Sequence() < x.sequence {
		return nil
	}
	if err := each(b, plain, x.applyRecord); err != nil {
		return fmt.Errorf("apply batch %d to key index: %w", b.Sequence(), err)
	}
	x.sequence, x.offset = b.Sequence()+1, b.NextOffset()
	return nil
}

func (x *Index) applyRecord(m *batch.Meta, e Entry) {
	x.relocated.add(e, m.Null)
	it := x.items.getBytes(m.Key)
	switch {
	case m.Null:
		x.removeOlder(it, e.Offset)
	case it != nil:
		x.update(it, e)
	default:
		x.insert(string(m.Key), e)
	}
}

// plainSize returns the total uncompressed size of a batch's records.
func plainSize(b batch.Batch) (int, error) {
	metas := b.Metas()
	var m batch.Meta
	sum := 0
	for {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return sum, err
		}
		sum += recordSize(&m)
	}
}

func recordSize(m *batch.Meta) int { return recordOverhead + len(m.Key) + m.HeadersSize + m.ValueSize }

// share returns a record's proportion of its batch's stored size, after compression and including
// the header. This makes the live bytes comparable with file sizes.
func share(b batch.Batch, m *batch.Meta, plain int) uint32 {
	return uint32(int64(b.Size()) * int64(recordSize(m)) / int64(plain))
}

func until(appended int64, ttl time.Duration) int64 {
	if ttl == 0 {
		return 0
	}
	us := ttl.Microseconds()
	if appended > math.MaxInt64-us {
		return math.MaxInt64
	}
	return max(1, appended+us) // 0 would be never
}

// Each calls f, in order, with the index entry of each keyed record in a batch. For a tombstone,
// m.Null is set and only the entry's offset and sequence are meaningful.
func Each(b batch.Batch, f func(m *batch.Meta, e Entry)) error {
	plain, err := plainSize(b)
	if err != nil {
		return fmt.Errorf("read the keys of batch %d: %w", b.Sequence(), err)
	}
	return each(b, plain, f)
}

func each(b batch.Batch, plain int, f func(m *batch.Meta, e Entry)) error {
	metas := b.Metas()
	relocated := b.IsCarried()
	var m batch.Meta
	for {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return err
		}
		if m.Key != nil {
			f(&m, Entry{
				Offset:   metas.Offset(), // a relocated record keeps its original offset and time
				Sequence: b.Sequence(),
				Until:    until(metas.AppendTime(), m.TTL),
				Size:     share(b, &m, plain),
				Carried:  relocated,
			})
		}
	}
}
