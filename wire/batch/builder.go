// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"fmt"

	"margay.dev/wire/internal/compress"
)

// keepBuffer is the capacity up to which Reset keeps a mostly unused buffer. One large record must
// not permanently pin megabytes in every publisher.
const keepBuffer = 512 << 10

// Builder collects records and encodes them as a batch. It is reusable and not safe for concurrent
// use.
type Builder struct {
	lim        Limits
	meta       []byte
	body       []byte
	settlement []byte
	packed     []byte
	count      int
	first      int64

	scheduled bool  // a record has a delay, a TTL or a priority
	dedup     bool  // a record has a dedup id
	sharesIDs bool  // see [Builder.ShareIDs]
	fates     Fates // set by [Builder.Winners]
}

// NewBuilder returns a builder that enforces the same limits as a broker configured with lim.
func NewBuilder(lim Limits) *Builder { return &Builder{lim: lim.Effective()} }

// Len is the number of records added since the last Reset.
func (b *Builder) Len() int { return b.count }

// Size returns the size of the batch in bytes, without compression.
func (b *Builder) Size() int { return HeaderSize + len(b.settlement) + len(b.meta) + len(b.body) }

// Reset removes all records and keeps the buffers.
func (b *Builder) Reset() {
	b.meta, b.body, b.packed = reuse(b.meta), reuse(b.body), reuse(b.packed)
	b.settlement = reuse(b.settlement)
	b.Clear()
}

// Clear is like [Builder.Reset], but also keeps a large buffer that the last batch has hardly used. It
// suits a builder in a pool, which gets batches of all sizes and is freed when it is idle.
func (b *Builder) Clear() {
	b.meta, b.body, b.packed, b.settlement = b.meta[:0], b.body[:0], b.packed[:0], b.settlement[:0]
	b.count, b.first, b.scheduled, b.dedup = 0, 0, false, false
	b.sharesIDs, b.fates = false, ""
}

func reuse(p []byte) []byte {
	if cap(p) > keepBuffer && len(p) < cap(p)/4 {
		return nil
	}
	return p[:0]
}

// Add copies the record into the batch. If it fails, the batch is unchanged. It returns [ErrFull]
// if the record would fit an empty batch, and [ErrTooLarge] if it fits none. For an invalid record,
// it returns [ErrSchedule], [ErrTimestamp], [ErrDedup] or [ErrPriority].
//
// A record with a dedup id must be alone in its batch, unless [Builder.ShareIDs] was called. Adding it
// after another record, or another record after it, returns ErrFull.
func (b *Builder) Add(r Record) error {
	if b.addSimple(&r) {
		return nil
	}
	return b.addAny(&r)
}

func (b *Builder) addAny(r *Record) error {
	headers := headersSize(r.Headers)
	if err := b.checkRecord(r, headers); err != nil {
		return err
	}
	delay, delayOK := micros(r.Delay)
	ttl, ttlOK := micros(r.TTL)
	if !delayOK || !ttlOK || (ttl > 0 && ttl <= delay) {
		return fmt.Errorf("add record with delay %v and TTL %v: %w", r.Delay, r.TTL, ErrSchedule)
	}
	first := b.first
	if b.count == 0 {
		first = r.Timestamp
	}
	delta := r.Timestamp - first
	if (delta > 0) != (r.Timestamp > first) && delta != 0 {
		return fmt.Errorf("add record: timestamp %d is too far from the batch's first timestamp %d: %w", r.Timestamp, first, ErrTimestamp)
	}
	dedup := hasDedupID(r.Headers)
	if b.count >= b.lim.Records || !b.fitsID(dedup) {
		return ErrFull
	}
	before := len(b.meta)
	b.meta = appendMeta(b.meta, r, delta, delay, ttl, headers)
	if b.Size()+headers+len(r.Value) > b.sizeLimit() {
		alone := HeaderSize + len(b.settlement) + len(b.meta) - before + headers + len(r.Value)
		b.meta = b.meta[:before]
		if alone > b.lim.Batch {
			return fmt.Errorf("add record: %d bytes encoded, the batch limit is %d: %w", alone, b.lim.Batch, ErrTooLarge)
		}
		return ErrFull
	}
	if headers > 0 {
		b.body = appendHeaders(b.body, r.Headers)
	}
	b.body = append(b.body, r.Value...)
	b.first = first
	b.scheduled = b.scheduled || delay|ttl|uint64(r.Priority) != 0
	b.dedup = b.dedup || dedup
	b.count++
	return nil
}

func (b *Builder) checkRecord(r *Record, headers int) error {
	switch {
	case len(r.Key) > b.lim.Key:
		return fmt.Errorf("add record: key of %d bytes exceeds the limit of %d: %w", len(r.Key), b.lim.Key, ErrTooLarge)
	case len(r.Headers) > b.lim.Headers:
		return fmt.Errorf("add record: %d headers exceed the limit of %d: %w", len(r.Headers), b.lim.Headers, ErrTooLarge)
	case headers > b.lim.HeaderBytes:
		return fmt.Errorf("add record: headers of %d bytes exceed the limit of %d: %w", headers, b.lim.HeaderBytes, ErrTooLarge)
	case len(r.Key)+headers+len(r.Value) > b.lim.Record:
		return fmt.Errorf("add record: %d bytes exceed the limit of %d: %w", len(r.Key)+headers+len(r.Value), b.lim.Record, ErrTooLarge)
	}
	if r.Priority > MaxPriority {
		return fmt.Errorf("add record: priority %d exceeds the maximum of %d: %w", r.Priority, MaxPriority, ErrPriority)
	}
	if hasDedupID(r.Headers) && len(b.settlement) > 0 {
		return fmt.Errorf("add record: a batch that settles queue messages cannot have a dedup id: %w", ErrSettlement)
	}
	if hasDedupID(r.Headers) && !validDedupID(len(r.Headers[0].Value)) {
		return fmt.Errorf("add record: dedup id of %d bytes: %w", len(r.Headers[0].Value), ErrDedup)
	}
	return nil
}

func appendMeta(dst []byte, r *Record, delta int64, delay, ttl uint64, headers int) []byte {
	at := len(dst)
	dst = appendVarint(append(dst, 0), delta)
	var flags byte
	if r.Key != nil {
		flags |= flagKey
		dst = append(appendUvarint(dst, uint64(len(r.Key))), r.Key...)
	}
	if delay > 0 {
		flags |= flagDelay
		dst = appendUvarint(dst, delay)
	}
	if ttl > 0 {
		flags |= flagTTL
		dst = appendUvarint(dst, ttl)
	}
	if r.Priority > 0 {
		flags |= flagPriority
		dst = append(dst, r.Priority)
	}
	if r.Value == nil {
		flags |= flagNull
	} else {
		dst = appendUvarint(dst, uint64(len(r.Value)))
	}
	if headers > 0 {
		flags |= flagHeaders
		dst = appendUvarint(dst, uint64(headers))
	}
	dst[at] = flags
	return dst
}

// Build returns the batch as a producer sends it. The caller owns the result, which can stay in
// flight while the builder fills the next batch. The builder keeps its records until
// [Builder.Reset].
//
// The body stays uncompressed if compression does not shrink it, or if it has a dedup id, which the
// leader must be able to read.
func (b *Builder) Build(producerID, producerSeq uint64, compression Compression) (Batch, error) {
	return b.BuildTo(nil, producerID, producerSeq, compression)
}

// BuildTo is like [Builder.Build], but uses buf if it is large enough. If a non-nil buf is too
// small, the result has spare capacity for reuse.
func (b *Builder) BuildTo(buf []byte, producerID, producerSeq uint64, compression Compression) (Batch, error) {
	if b.count == 0 {
		return nil, fmt.Errorf("build batch: at least one record is required: %w", ErrCount)
	}
	if (producerID == 0) != (producerSeq == 0) {
		return nil, fmt.Errorf("build batch of producer %d, sequence %d: %w", producerID, producerSeq, ErrProducer)
	}
	if b.dedup && compression == Zstd {
		compression = None
	}
	body, attributes, err := pack(&b.packed, b.body, compression)
	if err != nil {
		return nil, err
	}
	if b.scheduled {
		attributes |= AttrScheduled
	}
	if b.dedup {
		attributes |= idAttribute(b.count)
	}
	prefix := b.settlement
	switch {
	case len(b.settlement) > 0:
		attributes |= AttrSettlement
	case b.fates != "":
		attributes |= AttrLosers
		prefix = appendString(nil, string(b.fates))
	}
	out := layOut(buf, prefix, b.meta, body)
	out.seal(produced{
		attributes: attributes, count: b.count, producerID: producerID, producerSeq: producerSeq,
		firstTime: b.first, plainSize: len(b.body), metaSize: len(prefix) + len(b.meta),
	})
	return out, nil
}

// pack compresses body and returns it with its compression attribute. A body that does not shrink
// stays uncompressed.
func pack(scratch *[]byte, body []byte, compression Compression) ([]byte, Attr, error) {
	switch compression {
	case None:
		return body, compressionNone, nil
	case Zstd:
		var ok bool
		if *scratch, ok = compress.Zstd((*scratch)[:0], body); ok && len(*scratch) < len(body) {
			return *scratch, compressionZstd, nil
		}
		return body, compressionNone, nil
	}
	return nil, 0, fmt.Errorf("build batch: unknown compression type %d: %w", compression, ErrAttributes)
}

// layOut writes an empty header followed by the settlement or the fates, the meta and the body.
func layOut(buf, prefix, meta, body []byte) Batch {
	out := resize(buf, HeaderSize+len(prefix)+len(meta)+len(body))
	clear(out[:HeaderSize])
	at := HeaderSize + copy(out[HeaderSize:], prefix)
	at += copy(out[at:], meta)
	copy(out[at:], body)
	return out
}

// resize returns a buffer of n bytes, reusing buf if it is large enough.
func resize(buf []byte, n int) Batch {
	switch {
	case cap(buf) >= n:
		return buf[:n]
	case buf == nil:
		return make(Batch, n)
	}
	return make(Batch, n, n+n/4)
}

// BuildExpired returns an unassigned batch of tombstones for keys whose TTL has passed. The
// tombstones take offsets like any record, and the batch has [AttrExpired]. A batch without keys or
// above [MaxBatch] fails every check.
func BuildExpired(keys [][]byte, at int64) Batch {
	meta := make([]byte, 0, len(keys)*32)
	for _, k := range keys {
		// Unlike appendMeta, encode a nil key as empty: a tombstone without a key deletes nothing.
		meta = appendVarint(append(meta, flagKey|flagNull), 0)
		meta = append(appendUvarint(meta, uint64(len(k))), k...)
	}
	out := layOut(nil, nil, meta, nil)
	out.seal(produced{attributes: AttrExpired, count: len(keys), firstTime: at, metaSize: len(meta)})
	return out
}
