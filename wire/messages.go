// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"math"
	"math/bits"

	"margay.dev/wire/batch"
)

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
		if last := len(f.Attempts) - 1; a.Attempt < 2 || last >= 0 && a.Index <= f.Attempts[last].Index {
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

// Bounds of one Browse.
const (
	MaxBrowse      = 1000    // messages in a response
	MaxBrowseBytes = 4 << 20 // bytes in a response, unless a single message is larger
)

// MessageState is a message's state in a group. In a [Browse] it is a set of states.
type MessageState uint8

// The states.
const (
	MessageReady    MessageState = 1
	MessageDelayed  MessageState = 2
	MessageInFlight MessageState = 4
	MessageDead     MessageState = 8
	MessageRecord   MessageState = 16 // a log record; used alone, and without a group

	messageStates = 31
)

// Browse lists a shard's messages without claiming them. The response is [Browsed].
type Browse struct {
	Log   batch.LogID
	Shard uint32
	// Group is a group name. It is empty if and only if States is MessageRecord.
	Group string
	// States selects at least one state.
	States MessageState
	// If HasAfter is set, the listing starts after the offset After; otherwise at the first offset.
	HasAfter bool
	After    uint64
	Limit    uint32 // 1 to MaxBrowse
	Filter   Filter // on the key; FilterAll for every message
	// If HasHeader is set, messages must have Header with the value HeaderValue. Flag FlagHeader.
	HasHeader   bool
	Header      string
	HeaderValue []byte
	// LongestFirst orders the messages by [BrowsedMessage.StartRank], and then by offset. With HasAfter, the
	// listing starts after the pair of AfterRank and After. States must be MessageInFlight, and neither key
	// nor header may select. Flag FlagLongestFirst.
	LongestFirst bool
	AfterRank    int64
}

// Lookup reports whether the request asks for the state of one message, and returns its offset. Such a request
// selects every state of a group, has a limit of 1 and no filter, and starts at that offset. If the offset is in
// one of the shard's [Holes], the response is the error not_found. A listing must not have this form.
func (f *Browse) Lookup() (offset uint64, ok bool) {
	const unsettled = MessageReady | MessageDelayed | MessageInFlight | MessageDead
	if f.States != unsettled || f.Limit != 1 || f.Filter.Kind != FilterAll || f.HasHeader {
		return 0, false
	}
	if !f.HasAfter {
		return 0, true
	}
	return f.After + 1, f.After+1 != 0
}

func (f *Browse) fields(c *codec) *codec {
	if c.parsing() {
		*f = Browse{}
	}
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nameOrNone(&f.Group)
	enum(c, &f.States, messageStates)
	if f.Group == "" {
		c.check(f.States == MessageRecord)
	} else {
		c.check(f.States != 0 && f.States&MessageRecord == 0)
	}
	if c.bool(&f.HasAfter) {
		c.u64(&f.After)
	}
	c.u32Within(&f.Limit, 1, MaxBrowse)
	c.filter(&f.Filter, Filter.ValidateKeys)
	if c.flagField(FlagHeader, &f.HasHeader) {
		c.text(&f.Header, batch.MaxHeaderBytes)
		c.blob(&f.HeaderValue)
		c.check(len(f.HeaderValue) <= batch.MaxHeaderBytes)
	}
	if c.flagField(FlagLongestFirst, &f.LongestFirst) {
		c.i64(&f.AfterRank)
		c.check(f.States == MessageInFlight && f.Filter.Kind == FilterAll && !f.HasHeader)
	}
	return c
}

// BrowsedMessage is a message with its state in a group, or a log record.
type BrowsedMessage struct {
	Offset   uint64
	State    MessageState // a single state
	Attempts uint32       // finished attempts
	// Due and Expires are in Unix microseconds. Zero means immediately and never, respectively.
	Due, Expires int64
	// Consumer is the holder of a MessageInFlight; at most MaxName bytes.
	Consumer string
	Reason   batch.DeadReason // why a MessageDead died; otherwise 0
	// Error is why the last attempt ended; at most batch.MaxGroupReason bytes.
	Error string
	// At is when the message became dead, or when its consumer was allowed to start it, in Unix microseconds.
	// It is 0 in other states, and for a message that is only prefetched.
	At         int64
	AppendTime int64
	Generation uint64
	Priority   uint8
	// Key and Value are nil when the record has none.
	Key, Value []byte
	// Headers is the record's encoded header section (see batch.ParseHeaders), or empty.
	Headers []byte
}

// StartRank returns At, or the highest value if that is 0, so that prefetched messages follow the started ones.
func (m *BrowsedMessage) StartRank() int64 {
	if m.At == 0 {
		return math.MaxInt64
	}
	return m.At
}

// Parts of a browsed message that may be missing.
const (
	browsedKey   = 1
	browsedValue = 2
)

const minBrowsed = 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1

// Size returns the message's encoded size in bytes, so that callers can bound a frame.
func (m *BrowsedMessage) Size() int { return m.fields(sizer()).size }

func (m *BrowsedMessage) fields(c *codec) *codec {
	c.uvarint(&m.Offset)
	enum(c, &m.State, MessageRecord)
	c.check(bits.OnesCount8(uint8(m.State)) == 1)
	c.uvarint32(&m.Attempts)
	c.varint(&m.Due)
	c.varint(&m.Expires)
	c.text(&m.Consumer, MaxName)
	enum(c, &m.Reason, batch.DeadExpired)
	c.text(&m.Error, batch.MaxGroupReason)
	c.varint(&m.At)
	c.varint(&m.AppendTime)
	c.uvarint(&m.Generation)
	enum(c, &m.Priority, batch.MaxPriority)
	var has uint8
	if m.Key != nil {
		has |= browsedKey
	}
	if m.Value != nil {
		has |= browsedValue
	}
	enum(c, &has, browsedKey|browsedValue)
	if has&browsedKey != 0 {
		c.blob(&m.Key)
	}
	if has&browsedValue != 0 {
		c.blob(&m.Value)
	}
	c.blob(&m.Headers)
	return c
}

// Browsed is the response to [Browse].
type Browsed struct {
	Shard      uint32
	Generation uint64
	// More reports that further messages may exist. Continue after the offset Next. With
	// [Browse.LongestFirst], continue after the last message, which then exists.
	More bool
	Next uint64
	// Messages holds at most MaxBrowse messages in the requested order. After Parse, they alias the body.
	Messages []BrowsedMessage
}

func (f *Browsed) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u64(&f.Generation)
	c.bool(&f.More)
	c.u64(&f.Next)
	for i := range list(c, &f.Messages, minBrowsed, MaxBrowse) {
		f.Messages[i].fields(c)
	}
	return c
}
