// SPDX-License-Identifier: Apache-2.0

// Package clienttest tests the handlers of queues and processors without a broker, and links no server. To test against a
// node, use [margay.dev/cluster/margaytest].
package clienttest

import (
	"context"
	"time"

	"margay.dev/client"
	"margay.dev/wire"
)

// NewMessage returns a first delivery of rec that belongs to no broker. All its methods work, and valid
// settlements succeed at once. Set [client.Message.Attempt] to test a retry. [client.Message.DedupID]
// depends only on the record's Shard and Offset, so give different messages different offsets.
func NewMessage(rec client.Record) *client.Message { return client.Internal.DetachedMessage(rec) }

// Action is the way in which a message was settled.
type Action string

// The actions.
const (
	Acked        Action = "acked"
	Nacked       Action = "nacked"
	Rejected     Action = "rejected"
	Postponed    Action = "postponed"
	Released     Action = "released"
	Replied      Action = "replied"
	RepliedError Action = "replied with an error"
)

var actions = map[wire.SettleOp]Action{
	wire.SettleAck: Acked, wire.SettleNack: Nacked, wire.SettleReject: Rejected, wire.SettlePostpone: Postponed,
	wire.SettleRelease: Released, wire.SettleReply: Replied, wire.SettleErrorReply: RepliedError,
}

// Outcome is the result of [Handle].
type Outcome struct {
	Action Action
	// Err is the handler's result.
	Err error
	// After is the delay of a postponement or a nack. For a nack, zero means the group's backoff.
	After time.Duration
	// Reason is the reason of a nack or a rejection, or the type of an error reply.
	Reason string
	// Reply is the value of a reply, or the message of an error reply.
	Reply []byte
	// Published holds the records of [client.Message.AckAndPublish].
	Published []client.Record
}

// Handle calls h for a message from [NewMessage], and reports how h or its result has settled the message.
// It follows the rules of [client.Queue.Work], but does not recover a panic.
func Handle(ctx context.Context, h client.Handler, m *client.Message) Outcome {
	t, published, err := client.Internal.HandleDetached(ctx, h, m)
	outcome := Outcome{
		Action: actions[t.Op], Err: err, After: time.Duration(t.After) * time.Microsecond, Reason: t.Reason, Published: published,
	}
	if t.Op.Replies() {
		outcome.Reply = []byte(t.Reply)
	}
	return outcome
}
