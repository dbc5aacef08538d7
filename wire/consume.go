// SPDX-License-Identifier: Apache-2.0

package wire

import (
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

func (f *Consume) fields(c *codec) *codec {
	c.flagField(FlagStrictStarts, &f.StrictStarts)
	c.logID(&f.Log)
	c.name(&f.Group)
	c.text(&f.Consumer, MaxName)
	c.u32Within(&f.MaxInFlight, 0, MaxInFlight)
	c.u32(&f.Concurrency)
	c.check(f.Concurrency > 0)
	c.shardNumbers(&f.Shards, unbounded)
	c.check(len(f.Shards) > 0)
	return c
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

func (f *Consumed) fields(c *codec) *codec {
	if c.parsing() {
		f.Forks, f.Created = f.Forks[:0], f.Created[:0]
	}
	c.nonzero(&f.GroupID)
	c.u64(&f.AckWaitUs)
	for i := range list(c, &f.Shards, consumingSize, unbounded) {
		c.u32(&f.Shards[i].Shard)
		c.u64(&f.Shards[i].Generation)
		c.u32(&f.Shards[i].Resets)
	}
	if c.flag(FlagForks, len(f.Forks) > 0) {
		for i := range list(c, &f.Forks, shardForkSize, unbounded) {
			c.u32(&f.Forks[i].Shard)
			c.nonzero(&f.Forks[i].Generation)
		}
		c.check(len(f.Forks) > 0)
	}
	if c.flag(FlagTemporary, len(f.Created) > 0) {
		c.check(len(f.Shards) > 0)
		if c.parsing() {
			resize(&f.Created, len(f.Shards)) // this list has no count of its own
		}
		for i := range f.Created {
			c.i64(&f.Created[i])
		}
	}
	return c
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

func (f *Flow) fields(c *codec) *codec {
	if c.parsing() {
		*f = Flow{Begun: f.Begun}
	}
	c.u32Within(&f.MaxInFlight, 0, MaxInFlight)
	for i := range list(c, &f.Begun, begunSize, unbounded) {
		c.u32(&f.Begun[i].Shard)
		c.u64(&f.Begun[i].HandOut)
	}
	if c.flag(FlagByteLimit, f.ByteLimit != 0) {
		c.nonzero(&f.ByteLimit)
	}
	if c.flagField(FlagStartWindow, &f.HasStartWindow) {
		c.u32Within(&f.StartWindow, 0, MaxInFlight)
	}
	if c.flagField(FlagCapacity, &f.HasCapacity) {
		c.u32Within(&f.Capacity, 0, MaxInFlight)
	}
	return c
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

// ConsumeEnd is the final response to [Consume], for one shard or for all. No frames for those
// shards follow it.
type ConsumeEnd struct {
	Shard uint32 // or AllShards
	// Code is the reason, or 0 after a Leave.
	Code    code.Code
	Message string
}

func (f *ConsumeEnd) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.code(&f.Code)
	c.string(&f.Message)
	return c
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

func (f *GroupChanged) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u32(&f.Resets)
	c.nonzero(&f.AckWaitUs)
	return c
}
