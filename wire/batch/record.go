// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"bytes"
	"slices"
	"time"
)

// Record is one record. A nil Key means none; a nil Value is a tombstone, which differs from an empty value.
type Record struct {
	Key       []byte
	Value     []byte
	Headers   []Header
	Timestamp int64         // Unix microseconds, the producer's
	Delay     time.Duration // from the append time, rounded up to microseconds; 0 = none
	TTL       time.Duration // from the append time; 0 = never expires, else must exceed Delay
	Priority  uint8         // 0 to MaxPriority; higher priorities are delivered first
}

// Header is a named value attached to a record. A nil Value is the same as an empty one.
type Header struct {
	Key   string
	Value []byte
}

// Clone returns a deep copy of r, which shares no memory with a [Reader] or its batch.
func (r Record) Clone() Record {
	r.Key = bytes.Clone(r.Key)
	r.Value = bytes.Clone(r.Value)
	r.Headers = slices.Clone(r.Headers)
	for i := range r.Headers {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	return r
}

// PayloadSize returns the bytes of the record's key, encoded headers and value.
func (r *Record) PayloadSize() int { return len(r.Key) + headersSize(r.Headers) + len(r.Value) }

// Meta returns the record's meta.
func (r *Record) Meta() Meta {
	return Meta{
		Key: r.Key, Null: r.Value == nil, Timestamp: r.Timestamp, Delay: r.Delay, TTL: r.TTL, Priority: r.Priority,
		ValueSize: len(r.Value), HeadersSize: headersSize(r.Headers),
	}
}

// Record flags: the first byte of a record's meta.
const (
	flagKey = 1 << iota
	flagNull
	flagHeaders
	flagDelay
	flagTTL
	flagPriority
	knownFlags = 1<<iota - 1
)

// micros converts a delay or TTL to microseconds, and reports whether it is in range. It rounds up,
// because a tiny TTL rounded down to 0 would never expire.
func micros(d time.Duration) (us uint64, ok bool) {
	if d < 0 || d > MaxSchedule {
		return 0, false
	}
	return uint64((d + time.Microsecond - 1) / time.Microsecond), true
}
