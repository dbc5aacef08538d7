// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"strconv"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Deliver carries whole stored batches, back to back, to a subscriber: one for a live delivery, or
// a contiguous run read from the log. The client checks each (batch.CheckStored) and skips records
// below its position. The correlation id is 0 and the frame names no subscription, so one encoded
// frame serves every subscriber of the shard.
type Deliver struct {
	Shard uint32
	// Mark is the offset after the last committed record. The client measures its lag against it.
	Mark uint64
	// Batch takes the rest of the body. Parse neither copies nor checks it.
	Batch batch.Batch
}

// DeliverHead is the size of the body before the batch.
const DeliverHead = 4 + 8

// Type returns TypeDeliver.
func (*Deliver) Type() Type { return TypeDeliver }

// Size returns the size of the body.
func (f *Deliver) Size() int { return DeliverHead + len(f.Batch) }

// Append appends the body.
func (f *Deliver) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Batch...) }

// AppendHead appends the frame header and the body up to the batch, so that a writer can send the
// batch without copying it.
func (f *Deliver) AppendHead(dst []byte) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeDeliver, Size: uint32(f.Size())}))
}

func (f *Deliver) appendFields(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, f.Shard), f.Mark)
}

// Parse reads the body; Batch aliases it.
func (f *Deliver) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeDeliver}
	f.Shard = c.u32()
	f.Mark = c.u64()
	f.Batch = c.rest()
	return c.done()
}

// DeliverSlice carries slices of stored batches, back to back, to a subscriber that receives only
// some of their records. The client checks each (batch.CheckSlice) and skips records below its
// position. A slice accounts for every offset of its source batch, including those it omits. The
// correlation id is 0, as in [Deliver].
type DeliverSlice struct {
	Shard uint32
	// Mark is the offset after the last committed record. The client measures its lag against it.
	Mark uint64
	// Slices take the rest of the body: one slice, or several back to back. Parse neither copies nor checks them.
	Slices []byte
}

// Type returns TypeDeliverSlice.
func (*DeliverSlice) Type() Type { return TypeDeliverSlice }

// Size returns the size of the body.
func (f *DeliverSlice) Size() int { return DeliverHead + len(f.Slices) }

// Append appends the body.
func (f *DeliverSlice) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Slices...) }

// AppendHead appends the frame header and the body up to the slices, so that a writer can send them
// without copying.
func (f *DeliverSlice) AppendHead(dst []byte) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeDeliverSlice, Size: uint32(f.Size())}))
}

func (f *DeliverSlice) appendFields(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, f.Shard), f.Mark)
}

// Parse reads the body; Slices alias it.
func (f *DeliverSlice) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeDeliverSlice}
	f.Shard = c.u32()
	f.Mark = c.u64()
	f.Slices = c.rest()
	return c.done()
}

// GapReason is the reason why a subscriber missed records.
type GapReason uint8

// The reasons of a gap.
const (
	// GapDropped: the subscriber's queue was full and its policy is to drop.
	GapDropped GapReason = 1
	// GapRetention: they were removed by retention before they were read.
	GapRetention GapReason = 2
	// GapCut: a failover truncated the log.
	GapCut GapReason = 3
	// GapAcceptedLoss: an operator accepted their loss, in a repair or with [AcceptLoss].
	GapAcceptedLoss GapReason = 4
	// GapUnreadable: the records cannot be decompressed.
	GapUnreadable GapReason = 5
)

// String returns the reason as metrics and logs write it.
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
	return "reason_" + strconv.Itoa(int(r))
}

// Gap reports that the records in [From, To) will not be delivered. It precedes the next delivery.
type Gap struct {
	Shard    uint32
	From, To uint64
	Reason   GapReason
}

func (f *Gap) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u64(&f.From)
	c.u64(&f.To)
	enum(c, &f.Reason, GapUnreadable)
	c.check(f.From < f.To && f.Reason != 0)
	return c
}

// Progress reports a subscriber's position when there is no delivery to do so. It is no keepalive: an idle
// subscription gets none. One with the shard [AllShards] means nothing, and must be ignored.
type Progress struct {
	Shard uint32
	// Next is the lowest offset that can still be delivered. Mark is the offset after the last
	// committed record.
	Next, Mark uint64
	// Generation to resume with.
	Generation uint64
}

func (f *Progress) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u64(&f.Next)
	c.u64(&f.Mark)
	c.u64(&f.Generation)
	return c
}

// AllShards in End.Shard ends the whole subscription.
const AllShards = 0xffffffff

// Resume is the position from which reading a shard can resume.
type Resume struct {
	Shard      uint32
	Offset     uint64
	Generation uint64
}

// End is the final response to [Subscribe], for one shard or for all.
type End struct {
	Shard uint32
	// Code is the reason, or 0 for a requested end (UntilMark, Unsubscribe).
	Code    code.Code
	Message string
	Resume  []Resume
}

const resumeSize = 4 + 2*8

func (f *End) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.code(&f.Code)
	c.string(&f.Message)
	for i := range list(c, &f.Resume, resumeSize, unbounded) {
		c.u32(&f.Resume[i].Shard)
		c.u64(&f.Resume[i].Offset)
		c.u64(&f.Resume[i].Generation)
	}
	return c
}
