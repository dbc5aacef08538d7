// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"math"
	"math/bits"

	"margay.dev/wire/batch"
)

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
