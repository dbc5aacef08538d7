// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"fmt"
	"math"
	"slices"
	"sync"
)

// MaxOrigin is the most bytes that relocation adds to a record. A record whose batch is within
// MaxOrigin of [MaxBatch] may be too large to relocate, and must then stay in place.
// Offsets and append times are below 2^62, which leaves space for the origin byte.
const MaxOrigin = 30

// Carried is a live record that compaction relocates before deleting its segment. It keeps its
// original offset, generation and append time, so readers of its key see the same version.
type Carried struct {
	Record
	Offset, Generation uint64
	AppendTime         int64 // Unix microseconds; the record's delay and TTL count from it
	Origin             Origin
	Expired            bool // the tombstone of an expiry, which is stored with only its key and timestamp
}

// sections holds the parts of a batch until they are joined.
type sections struct{ meta, body []byte }

// keepScratch is the size of the largest sections that are reused.
const keepScratch = 64 << 10

var relocatedScratch = sync.Pool{New: func() any { return new(sections) }}

// BuildCarried returns an unassigned batch of relocated records. The batch takes a sequence but no
// offsets, and the leader sets its base offset to the log's next offset. [ErrTooLarge],
// [ErrSchedule] or [ErrTimestamp] means that a record fits no batch, or that the records do not fit
// one together.
func BuildCarried(records []Carried, compression Compression) (Batch, error) {
	if len(records) == 0 || len(records) > maxDecodeCount {
		return nil, fmt.Errorf("build a batch of %d records relocated by compaction: %w", len(records), ErrCount)
	}
	scratch := relocatedScratch.Get().(*sections)
	defer relocatedScratch.Put(scratch)
	var (
		meta, body = scratch.meta[:0], scratch.body[:0]
		scheduled  Attr
		first      = records[0].Timestamp
		before     int64
	)
	for i := range records {
		r := records[i]
		if r.Expired {
			r.Record = Record{Key: r.Key, Timestamp: r.Timestamp}
		}
		if r.Origin > OriginKafkaRetained || (r.Expired && r.Key == nil) {
			return nil, fmt.Errorf("relocate record: unknown origin, or an expiry without a key: %w", ErrAttributes)
		}
		delay, delayOK := micros(r.Delay)
		ttl, ttlOK := micros(r.TTL)
		if !delayOK || !ttlOK || (ttl > 0 && ttl <= delay) {
			return nil, fmt.Errorf("relocate record with delay %v and TTL %v: %w", r.Delay, r.TTL, ErrSchedule)
		}
		if r.Priority > MaxPriority {
			return nil, fmt.Errorf("relocate record with priority %d: %w", r.Priority, ErrPriority)
		}
		delta := r.Timestamp - first
		if (delta > 0) != (r.Timestamp > first) && delta != 0 {
			return nil, fmt.Errorf("relocate record: timestamp %d is too far from the batch's first timestamp %d: %w", r.Timestamp, first, ErrTimestamp)
		}
		if delay|ttl|uint64(r.Priority) != 0 {
			scheduled = AttrScheduled
		}
		headers := headersSize(r.Headers)
		meta = appendUvarint(appendUvarint(meta, r.Offset), r.Generation)
		meta = appendVarint(meta, int64(uint64(r.AppendTime)-uint64(before)))
		before = r.AppendTime
		meta = append(meta, r.originByte())
		meta = appendMeta(meta, &r.Record, delta, delay, ttl, headers)
		if size := HeaderSize + len(meta) + len(body) + headers + len(r.Value); size > MaxBatch {
			return nil, fmt.Errorf("relocate %d records: %d bytes encoded, the batch limit is %d: %w", i+1, size, MaxBatch, ErrTooLarge)
		}
		body = append(AppendHeaders(body, r.Headers), r.Value...)
	}
	if len(meta)+len(body) <= keepScratch {
		scratch.meta, scratch.body = meta, body
	}
	packed, attributes, err := pack(new([]byte), body, compression)
	if err != nil {
		return nil, err
	}
	out := layOut(nil, nil, meta, packed)
	out.seal(produced{
		attributes: attributes | AttrCarried | AttrOrigins | scheduled, count: len(records), firstTime: first,
		plainSize: len(body), metaSize: len(meta),
	})
	return out, nil
}

// relocation returns the initial state for reading a carried batch. An unassigned batch puts no bound
// on its records' positions.
func (b Batch) relocation() *relocation {
	r := &relocation{end: math.MaxUint64, newest: math.MaxUint64, hasOrigins: b.Attributes()&AttrOrigins != 0}
	if le.Uint32(b[posMagic:]) == magic {
		r.end, r.newest = b.BaseOffset(), b.Generation()
	}
	return r
}

// from reads the original offset, generation and append time of the next carried record.
func (m *Metas) from() {
	start := m.c.pos
	offset, generation := m.c.uvarint(), m.c.uvarint()
	m.time = int64(uint64(m.time) + uint64(m.c.varint()))
	if m.c.err == nil && (offset >= m.moved.end || generation > m.moved.newest) {
		m.c.pos = start
		m.c.fail(ErrCarried)
		return
	}
	m.moved.offset, m.generation = offset, generation
	if m.moved.hasOrigins {
		m.readOrigin()
	}
}

// SliceCarried returns a slice that holds the record of a carried batch with the given original
// offset. The slice has the record's own offset, generation and append time, as if the record had
// been alone in its batch, and the carried batch's sequence. If b has no such record, ok is false.
func SliceCarried(b Batch, offset uint64) (s Slice, ok bool, err error) {
	if !b.IsCarried() {
		return nil, false, fault(opBuildSlice, posAttributes, ErrCarried)
	}
	r := b.Records()
	var rec Record
	if ok, err = r.Find(offset, &rec); err != nil || !ok {
		return nil, false, err
	}
	s, err = r.AppendSlice(nil, &rec)
	return s, err == nil, err
}

// AppendSlice appends to dst a slice that holds only rec, which must be the reader's current record.
// See [SliceCarried] for its header.
func (r *Reader) AppendSlice(dst []byte, rec *Record) ([]byte, error) {
	delay, delayOK := micros(rec.Delay)
	ttl, ttlOK := micros(rec.TTL)
	if !delayOK || !ttlOK {
		return dst, fault(opBuildSlice, posCount, ErrSchedule)
	}
	start, section := len(dst), r.HeaderSection()
	out := slices.Grow(dst, SliceHeaderSize+2*MaxOrigin+len(rec.Key)+len(section)+len(rec.Value))[:start+SliceHeaderSize]
	// The record is first in its slice, so its index and timestamp delta are both zero.
	out = appendMeta(appendUvarint(out, 0), rec, 0, delay, ttl, len(section))
	meta := len(out) - start - SliceHeaderSize
	out = append(append(out, section...), rec.Value...)
	Slice(out[start:]).seal(sealing{
		count: 1, metaSize: meta, sequence: r.b.Sequence(), base: r.Offset(), next: r.Offset() + 1, generation: r.Generation(),
		appendTime: r.AppendTime(), firstTime: rec.Timestamp,
	})
	return out, nil
}

// AppendRelocatedSlice is like [Reader.AppendSlice] for a record of a carried batch. The tombstone of
// an expiry gets [AttrExpired] back.
func (r *Reader) AppendRelocatedSlice(dst []byte, rec *Record) ([]byte, error) {
	if m := rec.Meta(); !r.IsExpiry(&m) {
		return r.AppendSlice(dst, rec)
	}
	out, err := r.AppendSlice(dst, &Record{Key: rec.Key, Timestamp: rec.Timestamp})
	if err != nil {
		return dst, err
	}
	s := out[len(dst):]
	le.PutUint16(s[posSliceAttributes:], uint16(AttrExpired))
	le.PutUint32(s[posSliceCRC:], checksum(s[posSliceMagic:]))
	return out, nil
}
