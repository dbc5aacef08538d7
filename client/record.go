// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"time"
	"unsafe"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/kafkaextras"
)

// Header is a named value attached to a record.
type Header = batch.Header

// Record is one record of a log. A publisher sets the fields from Key to DedupID. The remaining
// fields are set on received records.
type Record struct {
	// Key decides the shard; nil for none. Records of one key keep their order.
	Key []byte
	// ShardKey, if set, picks the shard instead of Key, so that records with different keys can
	// share a shard and keep their order. It is not stored. A cache refuses the record if the two
	// select different shards.
	ShardKey []byte
	// Value is the payload. Nil is a tombstone, which differs from an empty value.
	Value []byte
	// Headers keep their order and repeats. If a Kafka producer has sent a null value, the first header
	// is margay-kafka and that value is nil. It stays null if you publish the record again with that header.
	Headers []Header
	// Timestamp is set by the publisher. Zero means the current time.
	Timestamp time.Time
	// Delay hides the record from consumer groups for this long after it is appended. Subscriptions
	// see it at once.
	Delay time.Duration
	// TTL is the record's lifetime from when it is appended. It must exceed Delay. Zero means no
	// expiry, except in a cache with a default TTL, where that takes [NoTTL].
	TTL time.Duration
	// Priority is from 0 to 9. Consumer groups deliver higher priorities first.
	Priority uint8
	// DedupID, of 1 to 128 bytes, deduplicates publishes from any process. Within the stream's
	// dedup window after the first record, others with the same id and the same Key are acknowledged
	// as duplicates with its offset. Two records with one key, or with none, therefore need different
	// ids. Under format version 9, a shard compares only the ids.
	//
	// Deduplication is per shard, so a repeat needs the same ShardKey. Without any key, the id picks
	// the shard. The id is stored as the first header, dedup-id.
	DedupID string

	// Where and when the record was stored.
	Shard      uint32
	Offset     uint64
	Generation uint64
	AppendTime time.Time
	// Gap is set if records before this one in the shard were not delivered.
	Gap *Gap

	options recordOptions
}

// Gap is a range of offsets, To exclusive, that a subscription did not deliver.
type Gap struct {
	From, To uint64
	Reason   GapReason
}

// GapReason is the reason why records were not delivered.
type GapReason uint8

// The reasons.
const (
	// GapDropped: the queue at the broker was full and the overflow policy is to drop.
	GapDropped = GapReason(wire.GapDropped)
	// GapRetention: retention removed them before they were read. In a cache, it means that
	// compaction may have removed a tombstone at or after the gap's first offset.
	GapRetention = GapReason(wire.GapRetention)
	// GapCut: the log was truncated after a failure and no longer holds these records.
	GapCut = GapReason(wire.GapCut)
	// GapAcceptedLoss: an operator accepted their loss, in a repair or with [Client.AcceptLoss].
	GapAcceptedLoss = GapReason(wire.GapAcceptedLoss)
	// GapUnreadable: the records cannot be decompressed.
	GapUnreadable = GapReason(wire.GapUnreadable)
)

// String returns the name of the reason.
func (r GapReason) String() string {
	switch r {
	case GapDropped:
		return "dropped"
	case GapRetention:
		return "retention"
	case GapCut:
		return "cut"
	case GapAcceptedLoss:
		return "accepted_loss"
	case GapUnreadable:
		return "unreadable"
	}
	return "unknown"
}

// Ack reports where a record was stored, and how durable it was when acknowledged.
type Ack struct {
	Shard      uint32
	Offset     uint64
	Generation uint64
	AppendTime time.Time
	// Replicas is the number of replicas that hold the record, including the leader.
	Replicas int
	// Flushed means that the record is on disk at those replicas. Committed means that readers can
	// see it, and that it survives the failures that the log's settings cover. Duplicate means that
	// an earlier attempt had stored it.
	Flushed, Committed, Duplicate bool
	// LogTag identifies the log in [Ack.Ticket]. It is zero unless the record is a call.
	LogTag uint32 `json:",omitempty"`
}

// AckLevel is the durability that an acknowledgement waits for.
type AckLevel = wire.Ack

// The acknowledgement levels. AckDefault uses the log's level. A publisher may request a lower
// level but not a higher one.
const (
	AckDefault = wire.AckDefault
	AckNone    = wire.AckNone
	AckLeader  = wire.AckLeader
	AckQuorum  = wire.AckQuorum
)

// addTo adds the record to a batch. The caller decides whether a record with a dedup id may share that.
func (r *Record) addTo(b *batch.Builder, now time.Time) error {
	stamp := r.Timestamp
	if stamp.IsZero() {
		stamp = now
	}
	rec := batch.Record{
		Key: r.Key, Value: r.Value, Headers: kafkaextras.Renumber(r.Headers), Timestamp: stamp.UnixMicro(),
		Delay: r.Delay, TTL: r.TTL, Priority: r.Priority,
	}
	if r.DedupID == "" {
		return b.Add(rec)
	}
	headers := append(make([]Header, 0, usualHeaders), Header{Key: batch.DedupHeader, Value: r.dedupBytes()})
	rec.Headers = append(headers, rec.Headers...)
	b.ShareIDs()
	return b.Add(rec)
}

// usualHeaders is how many headers, including the dedup id, [Record.addTo] holds without an allocation.
const usualHeaders = 8

// dedupBytes returns the dedup id without a copy. The result must not be changed.
func (r *Record) dedupBytes() []byte {
	return unsafe.Slice(unsafe.StringData(r.DedupID), len(r.DedupID))
}

// size returns an upper bound on the record's encoded size, which is charged to the client's
// buffer.
func (r *Record) size() int64 {
	n := int64(64 + len(r.Key) + len(r.Value) + r.dedupSize())
	for i := range r.Headers {
		n += int64(8 + len(r.Headers[i].Key) + len(r.Headers[i].Value))
	}
	return n
}

// dedupSize returns the size of the dedup id as a header.
func (r *Record) dedupSize() int {
	if r.DedupID == "" {
		return 0
	}
	return len(batch.DedupHeader) + len(r.DedupID)
}

// binding returns the bytes that pick the record's shard, if it has any.
func (r *Record) binding() (key []byte, ok bool) {
	switch {
	case r.ShardKey != nil:
		return r.ShardKey, true
	case r.Key != nil:
		return r.Key, true
	case r.DedupID != "":
		return r.dedupBytes(), true
	}
	return nil, false
}

// free reports whether the record may go to any shard.
func (r *Record) free() bool {
	_, bound := r.binding()
	return !bound && !r.options.sequenced && r.options.attempt == nil
}

// careful reports whether the leader may decide not to store the record, because of its dedup id or condition.
func (r *Record) careful() bool { return r.DedupID != "" || r.options.conditional }

// restore moves a received record's dedup id from its headers to DedupID, and marks its null headers.
func (r *Record) restore() {
	if len(r.Headers) > 0 && r.Headers[0].Key == batch.DedupHeader {
		r.DedupID, r.Headers = string(r.Headers[0].Value), r.Headers[1:]
	}
	kafkaextras.Apply(r.Headers)
}

// check validates the record against the broker's limits before it is queued.
func (r *Record) check(lim *batch.Limits) *Error {
	headers, count := r.dedupSize(), len(r.Headers)
	if r.DedupID != "" {
		count++
	}
	for i := range r.Headers {
		headers += len(r.Headers[i].Key) + len(r.Headers[i].Value)
	}
	switch {
	case r.options.problem != nil:
		return r.options.problem
	case r.Priority > batch.MaxPriority:
		return code.New(code.BadRequest, "publish record: priority %d exceeds the maximum of %d", r.Priority, batch.MaxPriority)
	case r.Delay < 0:
		return code.New(code.BadRequest, "publish record: delay %v is negative", r.Delay)
	case r.TTL < 0:
		return code.New(code.BadRequest, "publish record: TTL %v is negative", r.TTL)
	case r.Delay > batch.MaxSchedule || r.TTL > batch.MaxSchedule:
		return code.New(code.BadRequest, "publish record: delay %v or TTL %v exceeds the limit of %v", r.Delay, r.TTL, batch.MaxSchedule)
	case r.TTL > 0 && r.TTL <= r.Delay:
		return code.New(code.BadRequest, "publish record: TTL %v ends before the delay %v", r.TTL, r.Delay)
	case len(r.Key) > lim.Key:
		return tooLarge("key", len(r.Key), lim.Key)
	case len(r.DedupID) > batch.MaxDedupID:
		return tooLarge("dedup id", len(r.DedupID), batch.MaxDedupID)
	case len(r.Headers) > 0 && r.Headers[0].Key == batch.DedupHeader:
		return code.New(code.BadRequest, "publish record: the header name %s is reserved; set DedupID instead", batch.DedupHeader)
	case count > lim.Headers:
		return code.New(code.TooLarge, "publish record: %d headers exceed the limit of %d", count, lim.Headers).
			With(code.DetailLimit, uint64(lim.Headers))
	case headers > lim.HeaderBytes:
		return tooLarge("headers", headers, lim.HeaderBytes)
	case len(r.Key)+headers+len(r.Value) > lim.Record:
		return tooLarge("record", len(r.Key)+headers+len(r.Value), lim.Record)
	}
	return nil
}

func tooLarge(what string, size, limit int) *Error {
	return code.New(code.TooLarge, "publish record: %s of %d bytes exceeds the limit of %d", what, size, limit).
		With(code.DetailLimit, uint64(limit))
}

// refusal converts an error from the batch builder into an error for the application.
func refusal(err error) *Error {
	c := code.BadRequest
	if errors.Is(err, batch.ErrTooLarge) {
		c = code.TooLarge
	}
	return code.New(c, "publish record: %w", err)
}
