// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// MaxInFlight bounds the unsettled messages that one consumer may hold.
const MaxInFlight = 100_000

// Consume makes a lane a consumer of a group. The response is [Consumed], then [Messages] and
// [Progress], and finally [ConsumeEnd]. On failure, [Error] replaces Consumed.
type Consume struct {
	Log   batch.LogID
	Group string // a name
	// Consumer is the consumer's name in listings; at most MaxName bytes, and may be empty.
	Consumer string
	// MaxInFlight limits the lane's unsettled messages across all shards: 0 to MaxInFlight. A
	// reconnecting consumer with settlements to resend starts with 0, so that those messages are
	// not redelivered before it has reported them.
	MaxInFlight uint32
	// Concurrency is how many messages the consumer processes at once, at least 1. If the claims of a
	// consumer without [FeatureStarts] time out, or its connection dies, attempts count for at most this many
	// messages of a shard. A throttled group lets the lane hold no more; see [Flow.Capacity].
	Concurrency uint32
	// Shards has at least one.
	Shards []uint32
	// StrictStarts has no effect. Flag FlagStrictStarts, which requires [FeatureStarts].
	// Release 0.14 sends this; delete it in the next release.
	StrictStarts bool
}

// Type returns TypeConsume.
func (*Consume) Type() Type { return TypeConsume }

// Flags returns FlagStrictStarts if StrictStarts is set.
func (f *Consume) Flags() uint8 {
	if f.StrictStarts {
		return FlagStrictStarts
	}
	return 0
}

// Size returns the size of the body.
func (f *Consume) Size() int {
	return 16 + stringSize(f.Group) + stringSize(f.Consumer) + 4 + 4 + 4 + 4*len(f.Shards)
}

// Append appends the body.
func (f *Consume) Append(dst []byte) []byte {
	dst = appendString(append(dst, f.Log[:]...), f.Group)
	dst = appendString(dst, f.Consumer)
	dst = binary.LittleEndian.AppendUint32(dst, f.MaxInFlight)
	dst = binary.LittleEndian.AppendUint32(dst, f.Concurrency)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Shards)))
	for _, s := range f.Shards {
		dst = binary.LittleEndian.AppendUint32(dst, s)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Consume) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *Consume) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeConsume}
	c.flags(flags)
	f.StrictStarts = flags&FlagStrictStarts != 0
	f.Log = c.logID()
	f.Group = c.name()
	f.Consumer = c.text(MaxName)
	f.MaxInFlight = uint32(c.within(uint64(c.u32()), 0, MaxInFlight))
	if f.Concurrency = c.u32(); f.Concurrency == 0 {
		c.fail(ErrValue)
	}
	f.Shards = f.Shards[:0]
	n := c.count(4)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Shards = append(f.Shards, c.u32())
	}
	return c.done()
}

// Consumed is the response to [Consume].
type Consumed struct {
	GroupID uint64
	// AckWaitUs is the time allowed to settle a message or extend its claim, in microseconds.
	AckWaitUs uint64
	Shards    []Consuming
	// Forks lists those of the shards that have a fork. Flag FlagForks.
	Forks []ShardFork
	// Created is empty unless the group is temporary. It then has, for each of Shards, when the group was
	// created there, in Unix microseconds. A shard that deletes the group may get it again with the same id, but
	// not with the same time. Flag FlagTemporary.
	Created []int64
}

// ShardFork gives the first generation whose records may reuse a shard's offsets, because it may
// have lost records. The dedup ids of such records have a longer form.
type ShardFork struct {
	Shard      uint32
	Generation uint64
}

const shardForkSize = 4 + 8

// Consuming gives the generation and reset count that a shard's claim tokens belong to.
type Consuming struct {
	Shard      uint32
	Generation uint64
	Resets     uint32
}

const consumingSize = 4 + 8 + 4

// Type returns TypeConsumed.
func (*Consumed) Type() Type { return TypeConsumed }

// Flags returns FlagForks if there are forks, and FlagTemporary if the group is temporary.
func (f *Consumed) Flags() (flags uint8) {
	if len(f.Forks) > 0 {
		flags |= FlagForks
	}
	if len(f.Created) > 0 {
		flags |= FlagTemporary
	}
	return flags
}

// Size returns the size of the body.
func (f *Consumed) Size() int {
	n := 8 + 8 + 4 + consumingSize*len(f.Shards) + 8*len(f.Created)
	if len(f.Forks) > 0 {
		n += 4 + shardForkSize*len(f.Forks)
	}
	return n
}

// Append appends the body.
func (f *Consumed) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, f.GroupID)
	dst = binary.LittleEndian.AppendUint64(dst, f.AckWaitUs)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Shards)))
	for _, s := range f.Shards {
		dst = binary.LittleEndian.AppendUint32(dst, s.Shard)
		dst = binary.LittleEndian.AppendUint64(dst, s.Generation)
		dst = binary.LittleEndian.AppendUint32(dst, s.Resets)
	}
	if len(f.Forks) > 0 {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Forks)))
	}
	for _, fork := range f.Forks {
		dst = binary.LittleEndian.AppendUint32(dst, fork.Shard)
		dst = binary.LittleEndian.AppendUint64(dst, fork.Generation)
	}
	for _, at := range f.Created {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(at))
	}
	return dst
}

// Parse reads a body without flags.
func (f *Consumed) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *Consumed) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeConsumed}
	c.flags(flags)
	f.GroupID = c.id()
	f.AckWaitUs = c.u64()
	f.Shards = f.Shards[:0]
	for n := c.count(consumingSize); n > 0 && c.err == nil; n-- {
		f.Shards = append(f.Shards, Consuming{Shard: c.u32(), Generation: c.u64(), Resets: c.u32()})
	}
	f.Forks = f.Forks[:0]
	if flags&FlagForks != 0 {
		n := c.count(shardForkSize)
		if n == 0 {
			c.fail(ErrValue)
		}
		for ; n > 0 && c.err == nil; n-- {
			f.Forks = append(f.Forks, ShardFork{Shard: c.u32(), Generation: c.id()})
		}
	}
	f.Created = f.Created[:0]
	if flags&FlagTemporary != 0 {
		if len(f.Shards) == 0 {
			c.fail(ErrValue)
		}
		for range f.Shards {
			f.Created = append(f.Created, int64(c.u64()))
		}
	}
	return c.done()
}

// Flow updates the consumer's credit and reports its progress. It has no response.
type Flow struct {
	// MaxInFlight replaces the limit set by Consume, up to MaxInFlight. Zero stops deliveries.
	MaxInFlight uint32
	// Begun holds, for some shards, a [Receipt]. The broker ignores any other entry.
	Begun []Begun
	// ByteLimit stops deliveries once the lane has carried so many bytes of [Messages.Batch] in all. The
	// frame that crosses the limit is sent whole. Zero keeps the last limit, and at first there is none.
	// Flag FlagByteLimit.
	ByteLimit uint64
	// StartWindow applies if HasStartWindow is set. While the consumer holds so many claims in all the lane's
	// shards, further messages arrive as [Messages.Prefetched]. At first it is
	// [Consume.Concurrency]. Flag FlagStartWindow, which requires [FeatureStarts].
	StartWindow    uint32
	HasStartWindow bool
	// Capacity applies if HasCapacity is set. A throttled group delivers only while the lane holds fewer claims.
	// After a Flow without it, that limit is [Consume.Concurrency]. Flag FlagCapacity.
	Capacity    uint32
	HasCapacity bool
}

// Begun is the consumer's progress in one shard.
type Begun struct {
	Shard   uint32
	HandOut uint64
}

const begunSize = 4 + 8

// Type returns TypeFlow.
func (*Flow) Type() Type { return TypeFlow }

// Flags returns the flags for ByteLimit, StartWindow and Capacity.
func (f *Flow) Flags() (flags uint8) {
	if f.ByteLimit != 0 {
		flags |= FlagByteLimit
	}
	if f.HasStartWindow {
		flags |= FlagStartWindow
	}
	if f.HasCapacity {
		flags |= FlagCapacity
	}
	return flags
}

// Size returns the size of the body.
func (f *Flow) Size() int {
	n := 4 + 4 + begunSize*len(f.Begun)
	if f.ByteLimit != 0 {
		n += 8
	}
	if f.HasStartWindow {
		n += 4
	}
	if f.HasCapacity {
		n += 4
	}
	return n
}

// Append appends the body.
func (f *Flow) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.MaxInFlight)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Begun)))
	for _, b := range f.Begun {
		dst = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, b.Shard), b.HandOut)
	}
	if f.ByteLimit != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, f.ByteLimit)
	}
	if f.HasStartWindow {
		dst = binary.LittleEndian.AppendUint32(dst, f.StartWindow)
	}
	if f.HasCapacity {
		dst = binary.LittleEndian.AppendUint32(dst, f.Capacity)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Flow) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *Flow) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeFlow}
	c.flags(flags)
	f.MaxInFlight = uint32(c.within(uint64(c.u32()), 0, MaxInFlight))
	f.Begun = f.Begun[:0]
	for n := c.count(begunSize); n > 0 && c.err == nil; n-- {
		f.Begun = append(f.Begun, Begun{Shard: c.u32(), HandOut: c.u64()})
	}
	f.ByteLimit = 0
	if flags&FlagByteLimit != 0 {
		f.ByteLimit = c.id()
	}
	f.StartWindow, f.HasStartWindow = 0, flags&FlagStartWindow != 0
	if f.HasStartWindow {
		f.StartWindow = uint32(c.within(uint64(c.u32()), 0, MaxInFlight))
	}
	f.Capacity, f.HasCapacity = 0, flags&FlagCapacity != 0
	if f.HasCapacity {
		f.Capacity = uint32(c.within(uint64(c.u32()), 0, MaxInFlight))
	}
	return c.done()
}

// Receipt is a flag in [Begun.Shard]. The entry then gives the highest delivery number that has arrived
// whole, and reports that the lane has just received bytes of messages. The broker restarts the ack wait
// of the shard's later deliveries.
const Receipt uint32 = 1 << 31

// ReasonLost is the reason of a nack whose consumer has failed, and does not know which of its messages was
// the cause. The broker then treats the message like one of a lost consumer, which may have to run alone.
const ReasonLost = "its consumer was lost"

// Leave requests a graceful end: unsettled messages are released and no attempt counts. The
// response is [ConsumeEnd] for all shards.
type Leave struct{}

// Type returns TypeLeave.
func (*Leave) Type() Type { return TypeLeave }

// Size returns the size of the body.
func (*Leave) Size() int { return 0 }

// Append appends the body.
func (*Leave) Append(dst []byte) []byte { return dst }

// Parse reads the body.
func (*Leave) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeLeave}
	return c.done()
}

// ConsumeEnd is the final response to [Consume], for one shard or for all. No frames for those
// shards follow it.
type ConsumeEnd struct {
	Shard uint32 // or AllShards
	// Code is the reason, or 0 after a Leave.
	Code    code.Code
	Message string
}

// Type returns TypeConsumeEnd.
func (*ConsumeEnd) Type() Type { return TypeConsumeEnd }

// Size returns the size of the body.
func (f *ConsumeEnd) Size() int { return 4 + 2 + stringSize(f.Message) }

// Append appends the body.
func (f *ConsumeEnd) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	return appendString(binary.LittleEndian.AppendUint16(dst, uint16(f.Code)), f.Message)
}

// Parse reads the body.
func (f *ConsumeEnd) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeConsumeEnd}
	f.Shard = c.u32()
	f.Code = code.Code(c.u16())
	f.Message = c.string()
	return c.done()
}

// GroupChanged tells a consumer that its group was paused, reset, purged or reconfigured in a shard.
// The consumer should release the messages of that shard that it has not started. The frame is
// ordered with the shard's Messages frames.
//
// It is also sent after a claim has timed out. The consumer must respond with a Flow, which shows
// that it is alive; until then the lane may receive no messages.
type GroupChanged struct {
	Shard uint32
	// Resets is the group's reset count. Claims with a different one have already ended.
	Resets uint32
	// AckWaitUs is how long later claims last, in microseconds. It is not zero.
	AckWaitUs uint64
}

// Type returns TypeGroupChanged.
func (*GroupChanged) Type() Type { return TypeGroupChanged }

// Size returns the size of the body.
func (*GroupChanged) Size() int { return 4 + 4 + 8 }

// Append appends the body.
func (f *GroupChanged) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint32(dst, f.Resets)
	return binary.LittleEndian.AppendUint64(dst, f.AckWaitUs)
}

// Parse reads the body.
func (f *GroupChanged) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeGroupChanged}
	f.Shard, f.Resets, f.AckWaitUs = c.u32(), c.u32(), c.id()
	return c.done()
}
