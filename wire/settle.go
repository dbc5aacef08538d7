// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"math"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Bounds of one Settle and one Extend.
const (
	MaxSettleRuns   = 4096
	MaxSettleTokens = 65_536  // messages of all runs together
	MaxReason       = 4 << 10 // bytes of a reason; batch.MaxGroupReason of them are kept
	maxExtendUs     = uint64(batch.MaxAckWait / time.Microsecond)
	maxAfterUs      = uint64(batch.MaxSchedule / time.Microsecond)
)

// SettleOp selects how a message is settled.
type SettleOp uint8

// The operations.
const (
	SettleAck     SettleOp = 1 // it is done
	SettleNack    SettleOp = 2 // it failed: the attempt counts, and it is redelivered
	SettleReject  SettleOp = 3 // it can never succeed: it becomes a dead letter
	SettleRelease SettleOp = 4 // it was not started: it is redelivered, and no attempt counts
	// SettlePostpone: it is redelivered after a delay, and no attempt counts.
	SettlePostpone SettleOp = 5
	// SettleReply is SettleAck of one message with a reply.
	SettleReply SettleOp = 6
	// SettleErrorReply is SettleReply with an error. If no caller awaits the group's reply, it is SettleReject.
	SettleErrorReply SettleOp = 7
)

// Replies reports whether the operation has a reply, and so settles one message.
func (op SettleOp) Replies() bool { return op == SettleReply || op == SettleErrorReply }

func (op SettleOp) hasReason() bool {
	return op == SettleNack || op == SettleReject || op == SettleErrorReply
}

func (op SettleOp) hasDelay() bool { return op == SettleNack || op == SettlePostpone }

// SettleRun settles consecutive deliveries of consecutive offsets.
type SettleRun struct {
	Op              SettleOp
	HandOut, Offset uint64 // delivery number and offset of the first message
	Count           uint32 // at least 1
	// AfterUs is the redelivery delay of SettleNack or SettlePostpone, in microseconds. With
	// SettleNack, 0 means the group's backoff.
	AfterUs uint64
	// Reason is why the message failed. With SettleNack and SettleReject, it has at most MaxReason bytes.
	// With SettleErrorReply, it is the error's type; see [batch.ValidErrorType].
	Reason string
	// Reply is for the caller. With SettleReply, it is any bytes, at most [batch.MaxReply]. With
	// SettleErrorReply, it is the error's message, of at most [batch.MaxErrorMessage] bytes.
	Reply string
}

const minSettleRun = 1 + 8 + 8 + 4

func (r *SettleRun) size() int {
	n := minSettleRun
	if r.Op.hasDelay() {
		n += 8
	}
	if r.Op.hasReason() {
		n += stringSize(r.Reason)
	}
	if r.Op.Replies() {
		n += stringSize(r.Reply)
	}
	return n
}

func (r *SettleRun) append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(r.Op)), r.HandOut)
	dst = binary.LittleEndian.AppendUint64(dst, r.Offset)
	dst = binary.LittleEndian.AppendUint32(dst, r.Count)
	if r.Op.hasDelay() {
		dst = binary.LittleEndian.AppendUint64(dst, r.AfterUs)
	}
	if r.Op.hasReason() {
		dst = appendString(dst, r.Reason)
	}
	if r.Op.Replies() {
		dst = appendString(dst, r.Reply)
	}
	return dst
}

func (c *cursor) settleRun() SettleRun {
	r := SettleRun{Op: SettleOp(c.enum(uint8(SettleErrorReply))), HandOut: c.u64(), Offset: c.u64(), Count: c.u32()}
	if last := uint64(r.Count) - 1; r.Op == 0 || r.Count == 0 || r.HandOut > math.MaxUint64-last || r.Offset > math.MaxUint64-last {
		c.fail(ErrValue)
	}
	if r.Op.hasDelay() {
		r.AfterUs = c.within(c.u64(), 0, maxAfterUs)
	}
	switch r.Op {
	case SettleNack, SettleReject:
		r.Reason = c.text(MaxReason)
	case SettleReply:
		r.Reply = c.text(batch.MaxReply)
	case SettleErrorReply:
		r.Reason = c.errorType()
		r.Reply = c.text(batch.MaxErrorMessage)
	case SettleAck, SettleRelease, SettlePostpone:
	}
	if r.Op.Replies() && r.Count != 1 {
		c.fail(ErrValue)
	}
	return r
}

// Settle settles delivered messages of one shard. The response is [Settled], sent once the result
// is durable, or [Error] if the whole request is refused.
type Settle struct {
	GroupID    uint64
	Shard      uint32
	Resets     uint32
	Generation uint64
	// Runs has 1 to MaxSettleRuns, of at most MaxSettleTokens messages.
	Runs []SettleRun
}

// Type returns TypeSettle.
func (*Settle) Type() Type { return TypeSettle }

// Size returns the size of the body.
func (f *Settle) Size() int {
	n := 8 + 4 + 4 + 8 + 4
	for i := range f.Runs {
		n += f.Runs[i].size()
	}
	return n
}

// Append appends the body.
func (f *Settle) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, f.GroupID)
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint32(dst, f.Resets)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Runs)))
	for i := range f.Runs {
		dst = f.Runs[i].append(dst)
	}
	return dst
}

// Parse reads the body.
func (f *Settle) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeSettle}
	f.GroupID = c.id()
	f.Shard = c.u32()
	f.Resets = c.u32()
	f.Generation = c.u64()
	f.Runs = f.Runs[:0]
	n := c.count(minSettleRun)
	if n == 0 || n > MaxSettleRuns {
		c.fail(ErrValue)
	}
	var tokens uint64
	for ; n > 0 && c.err == nil; n-- {
		r := c.settleRun()
		if tokens += uint64(r.Count); tokens > MaxSettleTokens {
			c.fail(ErrValue)
		}
		f.Runs = append(f.Runs, r)
	}
	return c.done()
}

// Settled is the response to [Settle]. Every message that it does not list was settled.
type Settled struct {
	Failed []SettleFailed // at most MaxSettleTokens
}

// SettleFailed identifies a message that was not settled, by the zero-based index of its run and
// its index within that run.
type SettleFailed struct {
	Run, Index uint32
	Code       code.Code // never 0
}

const settleFailedSize = 4 + 4 + 2

// Type returns TypeSettled.
func (*Settled) Type() Type { return TypeSettled }

// Size returns the size of the body.
func (f *Settled) Size() int { return 4 + settleFailedSize*len(f.Failed) }

// Append appends the body.
func (f *Settled) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Failed)))
	for _, x := range f.Failed {
		dst = binary.LittleEndian.AppendUint32(dst, x.Run)
		dst = binary.LittleEndian.AppendUint32(dst, x.Index)
		dst = binary.LittleEndian.AppendUint16(dst, uint16(x.Code))
	}
	return dst
}

// Parse reads the body.
func (f *Settled) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeSettled}
	f.Failed = f.Failed[:0]
	n := c.count(settleFailedSize)
	if n > MaxSettleTokens {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Failed = append(f.Failed, SettleFailed{Run: c.u32(), Index: c.u32(), Code: c.code()})
	}
	return c.done()
}

// code reads a required error code, which must not be 0.
func (c *cursor) code() code.Code {
	v := c.u16()
	if v == 0 {
		c.fail(ErrValue)
	}
	return code.Code(v)
}

// Extend extends the claims on delivered messages of one shard. The response, [Extended], is
// immediate.
type Extend struct {
	GroupID    uint64
	Shard      uint32
	Resets     uint32
	Generation uint64
	// ForUs is how long from now, in microseconds, at most batch.MaxAckWait; 0 for the group's ack wait.
	ForUs uint64
	// Tokens has 1 to MaxSettleTokens.
	Tokens []batch.SettledToken
}

const tokenSize = 8 + 8

// Type returns TypeExtend.
func (*Extend) Type() Type { return TypeExtend }

// Size returns the size of the body.
func (f *Extend) Size() int { return 8 + 4 + 4 + 8 + 8 + 4 + tokenSize*len(f.Tokens) }

// Append appends the body.
func (f *Extend) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, f.GroupID)
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint32(dst, f.Resets)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint64(dst, f.ForUs)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Tokens)))
	for _, t := range f.Tokens {
		dst = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(dst, t.HandOut), t.Offset)
	}
	return dst
}

// Parse reads the body.
func (f *Extend) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeExtend}
	f.GroupID = c.id()
	f.Shard = c.u32()
	f.Resets = c.u32()
	f.Generation = c.u64()
	f.ForUs = c.within(c.u64(), 0, maxExtendUs)
	f.Tokens = f.Tokens[:0]
	n := c.count(tokenSize)
	if n == 0 || n > MaxSettleTokens {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Tokens = append(f.Tokens, batch.SettledToken{HandOut: c.u64(), Offset: c.u64()})
	}
	return c.done()
}

// Extended is the response to [Extend]. Every claim that it does not list was extended.
type Extended struct {
	Failed []ExtendFailed // at most MaxSettleTokens
}

// ExtendFailed identifies a claim that was not extended, by its zero-based index in the request.
type ExtendFailed struct {
	Index uint32
	Code  code.Code // never 0
}

const extendFailedSize = 4 + 2

// Type returns TypeExtended.
func (*Extended) Type() Type { return TypeExtended }

// Size returns the size of the body.
func (f *Extended) Size() int { return 4 + extendFailedSize*len(f.Failed) }

// Append appends the body.
func (f *Extended) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Failed)))
	for _, x := range f.Failed {
		dst = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint32(dst, x.Index), uint16(x.Code))
	}
	return dst
}

// Parse reads the body.
func (f *Extended) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeExtended}
	f.Failed = f.Failed[:0]
	n := c.count(extendFailedSize)
	if n > MaxSettleTokens {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Failed = append(f.Failed, ExtendFailed{Index: c.u32(), Code: c.code()})
	}
	return c.done()
}
