// SPDX-License-Identifier: Apache-2.0

package wire

import "encoding/binary"

// Messages delivers records of one shard. Its correlation id is 0, since a lane has one consumer.
type Messages struct {
	Shard      uint32
	Generation uint64
	Resets     uint32
	// HandOut is the first record's delivery number. The others follow consecutively.
	HandOut uint64
	// Attempts lists the records that are past their first attempt, by ascending zero-based index.
	Attempts []MessageAttempt
	// Expiries says when the records expire for this group, by ascending index. The records' own TTLs
	// may not apply, as after a redrive. Flag FlagExpiries.
	Expiries []MessageExpiry
	// If Slice is set, Batch is a slice (batch.CheckSlice) of the delivered records. Otherwise it
	// is a stored batch (batch.CheckStored), delivered in full. Flag FlagSlice.
	Slice bool
	// Batch takes the rest of the body. Parse neither copies nor checks it.
	Batch []byte
	// Offer marks a single message that may be crashing its consumers. The consumer either releases
	// it, or finishes its other messages and starts this one after a successful [Extend]. Until that
	// extension, no attempt counts. It requires [FeatureGroupChanges].
	Offer bool
	// Prefetched marks messages that the consumer may start only after a successful [Extend]. Until that
	// extension, no attempt counts. Flag FlagPrefetched, which requires [FeatureStarts].
	Prefetched bool
	// OnDemand marks prefetched messages that the consumer extends only when it is ready to start them, and
	// has sent the settlements of its finished ones. Flag FlagOnDemand, which requires FlagPrefetched.
	OnDemand bool
	// Throttled marks the messages of a group that has a throttle. The consumer should release those that it cannot
	// start at once, and keep [Flow.Capacity] current. Flag FlagThrottled.
	Throttled bool
}

// MessageAttempt gives a record's attempt number, which is at least 2.
type MessageAttempt struct {
	Index   uint32
	Attempt uint32
}

const messageAttemptSize = 4 + 4

// MessageExpiry applies to the records from Index up to the next entry. Those before the first entry
// never expire.
type MessageExpiry struct {
	Index uint32
	At    int64 // by [ShardTime], in Unix microseconds; 0 for never
}

const messageExpirySize = 4 + 8

// Type returns TypeMessages.
func (*Messages) Type() Type { return TypeMessages }

// Flags returns the flags for Slice, Offer, Expiries, Prefetched, OnDemand and Throttled.
func (f *Messages) Flags() (flags uint8) {
	if f.Slice {
		flags |= FlagSlice
	}
	if f.Offer {
		flags |= FlagOffer
	}
	if len(f.Expiries) > 0 {
		flags |= FlagExpiries
	}
	if f.Prefetched {
		flags |= FlagPrefetched
	}
	if f.OnDemand {
		flags |= FlagOnDemand
	}
	if f.Throttled {
		flags |= FlagThrottled
	}
	return flags
}

// Head is the size of the body before the records.
func (f *Messages) Head() int {
	n := 4 + 8 + 4 + 8 + 4 + messageAttemptSize*len(f.Attempts)
	if len(f.Expiries) > 0 {
		n += 4 + messageExpirySize*len(f.Expiries)
	}
	return n
}

// Size returns the size of the body.
func (f *Messages) Size() int { return f.Head() + len(f.Batch) }

// Append appends the body.
func (f *Messages) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Batch...) }

// AppendHead appends the frame header and the body up to the records, so that a writer can send
// them without copying.
func (f *Messages) AppendHead(dst []byte) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeMessages, Flags: f.Flags(), Size: uint32(f.Size())}))
}

func (f *Messages) appendFields(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint32(dst, f.Resets)
	dst = binary.LittleEndian.AppendUint64(dst, f.HandOut)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Attempts)))
	for _, a := range f.Attempts {
		dst = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(dst, a.Index), a.Attempt)
	}
	if len(f.Expiries) > 0 {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Expiries)))
	}
	for _, e := range f.Expiries {
		dst = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, e.Index), uint64(e.At))
	}
	return dst
}

// Parse reads a body without flags; Batch aliases it.
func (f *Messages) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body; Batch aliases it.
func (f *Messages) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeMessages}
	c.flags(flags)
	f.Shard = c.u32()
	f.Generation = c.u64()
	f.Resets = c.u32()
	f.HandOut = c.u64()
	f.Attempts = f.Attempts[:0]
	for n := c.count(messageAttemptSize); n > 0 && c.err == nil; n-- {
		a := MessageAttempt{Index: c.u32(), Attempt: c.u32()}
		if last := len(f.Attempts) - 1; a.Attempt < 2 || (last >= 0 && a.Index <= f.Attempts[last].Index) {
			c.fail(ErrValue)
		}
		f.Attempts = append(f.Attempts, a)
	}
	f.Expiries = f.Expiries[:0]
	if flags&FlagExpiries != 0 {
		f.Expiries = c.expiries(f.Expiries)
	}
	f.Slice, f.Offer = flags&FlagSlice != 0, flags&FlagOffer != 0
	f.Prefetched, f.OnDemand = flags&FlagPrefetched != 0, flags&FlagOnDemand != 0
	if f.OnDemand && !f.Prefetched {
		c.fail(ErrValue)
	}
	f.Throttled = flags&FlagThrottled != 0
	f.Batch = c.rest()
	return c.done()
}

func (c *cursor) expiries(into []MessageExpiry) []MessageExpiry {
	n := c.count(messageExpirySize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		e := MessageExpiry{Index: c.u32(), At: int64(c.u64())}
		if last := len(into) - 1; last >= 0 && e.Index <= into[last].Index {
			c.fail(ErrValue)
		}
		into = append(into, e)
	}
	return into
}

// ShardTime gives a consumer a shard's time, by which [Messages.Expiries] are judged. The frame may have
// been delayed, so it is a lower bound.
//
// The broker sends one after [Consumed], with each [Progress], and before Messages that can expire.
type ShardTime struct {
	Shard uint32
	// Now is in Unix microseconds. It never decreases, and runs at most 1% slower than real time.
	Now int64
}

func (f *ShardTime) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.i64(&f.Now)
	return c
}
