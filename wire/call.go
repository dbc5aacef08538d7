// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"time"

	"margay.dev/wire/batch"
)

// CallSettings make the records of a batch calls.
type CallSettings struct {
	KeepMs uint32 // how long an outcome is kept; within [batch.MinKeepReply] and [batch.MaxKeepReply]
	Group  string // the group that replies; if empty, exactly one must select each record
	// Deadlines makes the TTL of each record its caller's deadline, which binds only the group that replies.
	// A record that another group selects is stored without its TTL. The replying group's consumers receive it
	// with the TTL, so a delivered call's deadline is the append time plus the TTL.
	Deadlines bool
}

// The flags of a Call are all taken by its publish. Its own options follow a time to keep of zero, which is
// otherwise invalid.
const (
	callOptionsSize     = 4 + 1
	callOptionDeadlines = 1
)

// Call is a [Publish] of calls, with its flags and responses.
type Call struct {
	CallSettings
	Publish Publish
}

// Type returns TypeCall.
func (*Call) Type() Type { return TypeCall }

// Flags returns those of the publish.
func (f *Call) Flags() uint8 { return f.Publish.Flags() }

// Head is the size of the body before the batch.
func (f *Call) Head() int {
	n := 4 + stringSize(f.Group) + f.Publish.Head()
	if f.Deadlines {
		n += callOptionsSize
	}
	return n
}

// Size returns the size of the body.
func (f *Call) Size() int { return f.Head() + len(f.Publish.Batch) }

// Append appends the body.
func (f *Call) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Publish.Batch...) }

// AppendHead is like [Publish.AppendHead].
func (f *Call) AppendHead(dst []byte, corr uint64) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeCall, Flags: f.Flags(), Size: uint32(f.Size()), Corr: corr}))
}

func (f *Call) appendFields(dst []byte) []byte {
	if f.Deadlines {
		dst = append(binary.LittleEndian.AppendUint32(dst, 0), callOptionDeadlines)
	}
	dst = binary.LittleEndian.AppendUint32(dst, f.KeepMs)
	dst = appendString(dst, f.Group)
	return f.Publish.appendFields(dst)
}

// Parse reads a body without flags. The batch aliases it.
func (f *Call) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body. The batch aliases it.
func (f *Call) ParseFlags(flags uint8, body []byte) error {
	const least, most = uint64(batch.MinKeepReply / time.Millisecond), uint64(batch.MaxKeepReply / time.Millisecond)
	c := cursor{body: body, typ: TypeCall}
	keep := c.u32()
	f.Deadlines = keep == 0
	if f.Deadlines {
		c.within(uint64(c.u8()), callOptionDeadlines, callOptionDeadlines)
		keep = c.u32()
	}
	f.KeepMs = uint32(c.within(uint64(keep), least, most))
	f.Group = c.nameOrNone()
	return f.Publish.parseFrom(&c, flags)
}

// AwaitCall asks for the outcome of a call. The response is [CallOutcome].
type AwaitCall struct {
	Log    batch.LogID
	Shard  uint32
	Offset uint64
	// Generation, unless 0, is that of the call's acknowledgement. It distinguishes a lost message from
	// a later one at the same offset.
	Generation uint64
	// Wait delays the response while the call is pending, for as long as the broker chooses.
	Wait bool
}

func (f *AwaitCall) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.u64(&f.Offset)
	c.u64(&f.Generation)
	c.bool(&f.Wait)
	return c
}

// CallOutcome is the response to [AwaitCall].
type CallOutcome struct {
	State batch.CallState
	// Value is the reply with [batch.CallReplied], and the error's message with [batch.CallErrored].
	// Otherwise it is the reason, which may be empty. That of a pending call is its last attempt's error.
	Value []byte
	// ErrorType is set with [batch.CallErrored].
	ErrorType string
}

func (f *CallOutcome) fields(c *codec) *codec {
	if c.parsing() {
		*f = CallOutcome{}
	}
	enum(c, &f.State, batch.CallErrored)
	c.blob(&f.Value)
	if f.State == batch.CallErrored {
		c.text(&f.ErrorType, batch.MaxErrorType)
		c.check(batch.ValidErrorType(f.ErrorType))
	}
	return c
}

// errorType reads the type of an error reply.
func (c *cursor) errorType() string {
	s := c.text(batch.MaxErrorType)
	if c.err == nil && !batch.ValidErrorType(s) {
		c.fail(ErrValue)
	}
	return s
}
