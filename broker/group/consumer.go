// SPDX-License-Identifier: Apache-2.0

package group

import "margay.dev/wire/code"

// Credit limits how many more messages a consumer may receive. It may be shared with other shards.
type Credit interface {
	// Take takes credit for up to n messages and returns the amount taken. After returning 0, the
	// implementation must arrange for [Groups.CreditBack] when credit is available again.
	Take(n int) int
	// TakeStartable is like Take, and grants nothing that the consumer would only prefetch. A throttled group
	// calls it instead.
	TakeStartable(n int) int
	Give(n int)
	// Suspend grants no credit to any shard until the consumer responds to a notice. It returns false if the
	// credit was already suspended.
	Suspend() bool
}

// Transit knows how long deliveries took to reach a consumer. That time is no part of the ack wait.
type Transit interface {
	// Remaining returns what is left of a delivery's ack wait (us), counted from when it was last seen
	// on a link that made progress. It returns 0 if nothing is left. It must not block.
	Remaining(deliveryID uint64) int64
	// Uploading returns how long all claims must still last (us), because settlements and extensions may be
	// queued behind a slow upload. It returns 0 if there is none. It must not block.
	Uploading() int64
}

// Progress knows how far a consumer has got with its deliveries.
type Progress interface {
	// Delivered returns the highest delivery number that the consumer was sent. It must not block.
	Delivered() uint64
}

// Starts is implemented by a consumer that starts no message before the group knows. See [Handed.Prefetched].
type Starts interface {
	// StartWindow returns the number of claims in this shard from which further deliveries are prefetched. It is
	// called after [Credit.Take], and must not block.
	StartWindow() int
}

// Consumer is a member of one group in one shard.
type Consumer struct {
	Name        string
	Concurrency int // messages that it processes at a time
	Credit      Credit
	Lane        any // opaque to this package
	// Transit is asked before a claim expires. If it is nil, the ack wait counts from the assignment.
	Transit Transit
	// Progress is asked when a claim has expired. If it is nil, every message counts as sent.
	Progress Progress
	// Starts is nil for a consumer that starts messages without asking, like the Kafka listener; see [ranking].
	Starts Starts
	// Batches is set if the consumer takes messages in batches, and may fail a whole batch because of one.
	// It narrows its batches down to the culprit itself, so it gets suspects like other messages.
	Batches bool
	// Notify requests a notice when the group changes; see [Hand.AckWait]. Without it, the
	// consumer's claims last at least as long as the ack wait that it received on joining.
	Notify bool
	// Offers is set if the consumer supports [Hand.Offer].
	Offers bool
	// Keys are the topic patterns to which the consumer's grant is limited, or nil. The consumer is refused or
	// removed if the group can deliver another key.
	Keys []string
	// Err is why the consumer is listed in [Effects.Gone]. It is nil if the group was deleted.
	Err *code.Error

	joinedAt uint64 // high-water mark at which its join is acknowledged
	ackWait  int64  // the ack wait that it knows (us)
	revision uint64 // the Group.revision that it knows
	isolated bool   // it holds a suspect, and receives nothing else
	ranking  ranking

	group   *Group
	out     int  // claims held
	starved bool // Credit.Take last returned 0
}

// Handed is one delivery of a message.
type Handed struct {
	HandOut  uint64 // delivery number, unique within the group and generation
	Offset   uint64
	Sequence uint64 // batch that the message was relocated to, or 0
	Attempt  uint32 // from 1
	OfCall   bool   // Expires is that of the message's call, so the record may lack it
	// Prefetched means that the consumer may start the message only after it has extended the claim. Until
	// then, no attempt counts. It is set only for a consumer with [Consumer.Starts].
	Prefetched bool
	// OnDemand marks a prefetched message that the consumer extends only when it is ready to start it.
	OnDemand bool
	At       int64 // when the message became ready (us)
	Expires  int64 // when it must no longer be started (us), or 0 for never
}

// Hand is a list of deliveries to one consumer. The receiver owns Items.
type Hand struct {
	To     *Consumer
	Group  uint64
	Resets uint32
	Items  []Handed
	// AckWait, if not zero, makes this a notice without items: the consumer should release the
	// messages that it has not started, and later claims last this long (us).
	AckWait int64
	// Offer marks a single message that may be crashing its consumers. The consumer accepts it by
	// extending the claim once it has no other message in progress. Until then, no attempt counts.
	Offer bool
	// Throttled is set if the group has a throttle, so that the consumer should release what it cannot start.
	Throttled bool
}
