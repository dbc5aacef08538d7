// SPDX-License-Identifier: Apache-2.0

package batch

// Origin states how a record was written, which decides whether a Kafka topic's retention applies to
// it. The leader assigns it. A record from below format version 4 has at most a mark; see
// stored_marks.go.
//
// It is stored in the assigned part of the header, so that assigning it needs no copy of the batch.
type Origin uint8

// The origins.
const (
	// OriginUnknown is the origin of an old record without a mark.
	OriginUnknown Origin = 0
	// OriginNative is the origin of native and HTTP clients' records, and of the expiries of their TTLs.
	OriginNative Origin = 1
	// OriginKafka is the origin of Kafka producers' records, and of the expiries of a topic's retention.
	OriginKafka Origin = 2
	// OriginKafkaRetained replaces OriginKafka for a record that was written to a cache with a TTL or a
	// stored compaction policy. Its retention needs no delete policy.
	OriginKafkaRetained Origin = 3
)

// The origin byte of a record in a batch with [AttrOrigins].
const (
	originMask    = 3
	originExpired = 1 << 2
)

// String returns the origin's name in the format's documentation.
func (o Origin) String() string {
	switch o {
	case OriginNative:
		return "native"
	case OriginKafka:
		return "kafka"
	case OriginKafkaRetained:
		return "kafka_retained"
	default:
		return "unknown"
	}
}

// Origin returns the origin field of the header. It is [OriginUnknown] in a control or carried batch.
// [Metas.Origin] has the origin of any record.
func (b Batch) Origin() Origin { return Origin(b[posOrigin]) }

// StatesOrigin reports whether fields hold the origin of the batch's records. If so, every delay in it
// is only a delay.
func (b Batch) StatesOrigin() bool {
	return b.Origin() != OriginUnknown || b.Attributes()&AttrOrigins != 0
}

// Origin returns the origin of the current record of a batch, whose meta the caller passes.
func (m *Metas) Origin(current *Meta) Origin {
	switch {
	case m.hasOrigins():
		return Origin(m.moved.origin & originMask)
	case m.origin != OriginUnknown:
		return m.origin
	}
	return current.MarkedOrigin()
}

// IsExpiry reports whether the current record, whose meta the caller passes, is the tombstone of an
// expiry. It may have been relocated.
func (m *Metas) IsExpiry(current *Meta) bool {
	switch {
	case m.hasOrigins():
		return m.moved.origin&originExpired != 0
	case m.moved != nil:
		return current.IsRelocatedExpiry()
	}
	return m.expired
}

// IsSilentExpiry reports whether the current record, whose meta the caller passes, is a tombstone that
// Kafka consumers must not get, because Kafka's retention writes none. The end of a native TTL is not
// silent: a consumer could not tell otherwise that the key is gone.
func (m *Metas) IsSilentExpiry(current *Meta) bool {
	return m.IsExpiry(current) && isSilent(m.Origin(current), current.Timestamp, m.AppendTime())
}

// IsSilentExpiry is like [Metas.IsSilentExpiry] for all records of a batch that is not carried.
func (b Batch) IsSilentExpiry() bool {
	return b.IsExpired() && isSilent(b.Origin(), b.FirstTimestamp(), b.AppendTime())
}

// isSilent classifies the tombstone of an expiry.
func isSilent(origin Origin, timestamp, appended int64) bool {
	if origin == OriginUnknown {
		return isRoundedExpiry(timestamp, appended)
	}
	return origin != OriginNative
}

func (m *Metas) hasOrigins() bool { return m.moved != nil && m.moved.hasOrigins }

// Origin is like [Metas.Origin].
func (r *Reader) Origin(current *Meta) Origin { return r.metas.Origin(current) }

// IsExpiry is like [Metas.IsExpiry].
func (r *Reader) IsExpiry(current *Meta) bool { return r.metas.IsExpiry(current) }

// IsSilentExpiry is like [Metas.IsSilentExpiry].
func (r *Reader) IsSilentExpiry(current *Meta) bool { return r.metas.IsSilentExpiry(current) }

// originByte encodes the origin of a relocated record.
func (r *Carried) originByte() byte {
	if r.Expired {
		return byte(r.Origin) | originExpired
	}
	return byte(r.Origin)
}

// readOrigin reads the origin byte of the next carried record.
func (m *Metas) readOrigin() {
	start := m.c.pos
	m.moved.origin = m.c.u8()
	if m.moved.origin&^(originMask|originExpired) != 0 {
		m.c.pos = start
		m.c.fail(ErrAttributes)
	}
	m.expired = m.moved.origin&originExpired != 0
}
