// SPDX-License-Identifier: Apache-2.0

package batch

import "time"

// Below format version 4 (release 0.8 and earlier, and clusters that were held there), a batch has no field
// for the [Origin] of its records. A delay that is too short to have an effect marks them instead. This file
// is the only code that reads those marks, and they mean nothing in a batch that states its origin.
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
	return m.IsExpiry(current) || (unmarked && current.Null && current.Timestamp == m.time)
}

// isRoundedExpiry reports whether the tombstone of an expiry is known to be the retention's. Its timestamp
// is its append time rounded down to a millisecond, while a TTL's is exact. One in a thousand needs no
// rounding and passes for a TTL's. That is the harmless mistake, because the key is gone either way.
func isRoundedExpiry(timestamp, appended int64) bool { return timestamp != appended }
