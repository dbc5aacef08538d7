// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"fmt"
	"time"
)

// Below the cluster's format version 4, a batch has no field for the [Origin] of its records. A delay
// that is too short to have an effect marks them instead. This file is the only code that reads or
// writes those marks, and they mean nothing in a batch that states its origin.
const (
	// DelayNative marks a native record that has no TTL.
	DelayNative = 1 * time.Microsecond
	// DelayKafka marks a record of [OriginKafkaRetained].
	DelayKafka = 2 * time.Microsecond
	// DelayExpired marks the tombstone of an expiry in a carried batch, which has no [AttrExpired].
	DelayExpired = 3 * time.Microsecond
)

// LikeKafka reports whether a Kafka producer could have written the record, apart from its delay: it
// has no TTL and no priority, and its timestamp is in whole milliseconds. One native record in a
// thousand passes too, so a likeness must never be the reason for a deletion.
func (m *Meta) LikeKafka() bool { return m.TTL == 0 && m.Priority == 0 && m.Timestamp%1000 == 0 }

// MarkedOrigin returns the origin of a record whose batch does not state it. Use [Metas.Origin],
// which knows whether it does.
func (m *Meta) MarkedOrigin() Origin {
	switch {
	case m.Delay == DelayKafka && m.LikeKafka(): // on any other record, that delay was never a mark
		return OriginKafkaRetained
	case m.IsRelocatedExpiry():
		return OriginUnknown
	case m.Delay != 0 || m.TTL != 0 || m.Priority != 0: // Kafka's records have none of these
		return OriginNative
	}
	return OriginUnknown
}

// IsRelocatedExpiry reports whether a record of a carried batch has the mark of an expiry. Use
// [Metas.IsExpiry], which knows whether the batch has marks.
func (m *Meta) IsRelocatedExpiry() bool {
	return m.Null && m.Delay == DelayExpired && m.HeadersSize == 0
}

// MayBeExpiry is like [Metas.IsExpiry], but also recognizes the expiries that were relocated before
// they had a mark. The shard gave those their append time as timestamp, which a client rarely hits.
func (m *Metas) MayBeExpiry(current *Meta) bool {
	unmarked := m.moved != nil && m.Origin(current) == OriginUnknown
	return m.IsExpiry(current) || unmarked && current.Null && current.Timestamp == m.time
}

// isRoundedExpiry reports whether the tombstone of an expiry is known to be the retention's. Its timestamp
// is its append time rounded down to a millisecond, while a TTL's is exact. One in a thousand needs no
// rounding and passes for a TTL's. That is the harmless mistake, because the key is gone either way.
func isRoundedExpiry(timestamp, appended int64) bool { return timestamp != appended }

// markedDelay returns the delay of a relocated record in a batch without [AttrOrigins].
func (r *Carried) markedDelay() time.Duration {
	switch {
	case r.Expired:
		return DelayExpired
	case r.Origin == OriginKafkaRetained && r.Delay == 0 && r.TTL == 0:
		return DelayKafka
	}
	return r.Delay
}

// markFor returns the delay with which a record states its origin, or at least no wrong one.
func (m *Meta) markFor(origin Origin) time.Duration {
	plain := m.Delay == 0 && m.TTL == 0 && m.Priority == 0
	switch {
	case origin == OriginKafkaRetained && plain:
		return DelayKafka
	case origin == OriginKafkaRetained, origin == OriginKafka:
		return m.Delay
	case origin == OriginNative && plain:
		return DelayNative
	case m.MarkedOrigin() == OriginKafkaRetained, m.IsRelocatedExpiry(): // the client's own delay
		return DelayNative
	}
	return m.Delay
}

// Mark returns a copy of a produced batch whose records have the mark of their origin, or nil if none
// would change. With [OriginUnknown] it adds no marks, and only shortens the delays that would be read
// as one. It returns [ErrTooLarge] if the copy could not be relocated.
func Mark(b Batch, origin Origin) (Batch, error) {
	if !b.Scheduled() && (origin == OriginUnknown || origin == OriginKafka) {
		return nil, nil
	}
	var (
		metas  Metas
		m      Meta
		marked []byte
		copied int // bytes of the meta section that are in marked
	)
	metas.reset(b)
	for metas.left > 0 {
		start := metas.c.pos
		if _, err := metas.Next(&m); err != nil {
			return nil, err
		}
		if delay := m.markFor(origin); delay != m.Delay {
			marked = append(marked, b.meta()[copied:start]...)
			marked = appendWithDelay(marked, b.meta()[start:metas.c.pos], delay)
			copied = metas.c.pos
		}
	}
	if marked == nil {
		return nil, nil
	}
	marked = append(marked, b.meta()[copied:]...)
	if size := HeaderSize + len(marked) + b.PlainSize(); size > MaxBatch-MaxOrigin {
		return nil, fmt.Errorf("mark records: %d bytes encoded, the limit is %d: %w", size, MaxBatch-MaxOrigin, ErrTooLarge)
	}
	out := layOut(nil, nil, marked, b.body())
	out.seal(produced{
		attributes: b.Attributes() | AttrScheduled, count: b.Count(), producerID: b.ProducerID(), producerSeq: b.ProducerSequence(),
		firstTime: b.FirstTimestamp(), plainSize: b.PlainSize(), metaSize: len(marked),
	})
	return out, nil
}

// appendWithDelay appends one record's valid meta with another delay.
func appendWithDelay(dst, meta []byte, delay time.Duration) []byte {
	c := cursor{b: meta}
	flags := c.u8()
	c.varint() // the timestamp
	if flags&flagKey != 0 {
		c.bytes(c.length())
	}
	dst = append(append(dst, flags|flagDelay), meta[1:c.pos]...)
	if flags&flagDelay != 0 {
		c.uvarint()
	}
	return append(appendUvarint(dst, uint64(delay.Microseconds())), meta[c.pos:]...)
}
