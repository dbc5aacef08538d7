// SPDX-License-Identifier: Apache-2.0

package batch

import "time"

// A cache's default TTL is also the retention of its Kafka topic. That retention applies to Kafka's
// records as it is set at the time, and never to native records. A record has no field for its
// origin, and earlier releases refuse a new one. So a delay that is too short to have an effect marks
// the records whose timestamp and log do not show their origin.
const (
	// DelayNative marks a native record that has no TTL and could be taken for one of Kafka's.
	DelayNative = 1 * time.Microsecond
	// DelayKafka marks a record of Kafka's in a cache that has a TTL but no delete policy.
	DelayKafka = 2 * time.Microsecond
	// DelayExpired marks the tombstone of an expiry in a carried batch, which has no [AttrExpired].
	DelayExpired = 3 * time.Microsecond
)

// PayloadSize returns the bytes of the record's key, encoded headers and value.
func (r *Record) PayloadSize() int { return len(r.Key) + headersSize(r.Headers) + len(r.Value) }

// Meta returns the record's meta.
func (r *Record) Meta() Meta {
	return Meta{
		Key: r.Key, Null: r.Value == nil, Timestamp: r.Timestamp, Delay: r.Delay, TTL: r.TTL, Priority: r.Priority,
		ValueSize: len(r.Value), HeadersSize: headersSize(r.Headers),
	}
}

// LikeKafka reports whether a Kafka producer could have written the record, apart from its delay: it
// has no TTL and no priority, and its timestamp is in whole milliseconds.
func (m *Meta) LikeKafka() bool { return m.TTL == 0 && m.Priority == 0 && m.Timestamp%1000 == 0 }

// IsRelocatedExpiry reports whether a record of a carried batch is the tombstone of an expiry.
func (m *Meta) IsRelocatedExpiry() bool {
	return m.Null && m.Delay == DelayExpired && m.HeadersSize == 0
}

// AppendRelocatedSlice is like [Reader.AppendSlice] for a record of a carried batch. The tombstone of
// an expiry gets [AttrExpired] back.
func (r *Reader) AppendRelocatedSlice(dst []byte, rec *Record) ([]byte, error) {
	if m := rec.Meta(); !m.IsRelocatedExpiry() {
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
