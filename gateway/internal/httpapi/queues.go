// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

const (
	maxWait = time.Minute
	// minWait lets the brokers deliver what is ready to a receive that does not want to wait.
	minWait = 250 * time.Millisecond
	// receiveLinger is how long a receive waits for further messages after its first.
	receiveLinger = 10 * time.Millisecond
)

// errDeclined ends the wait of a busy worker that was offered a suspect.
var errDeclined = errors.New("a suspect was declined")

// GroupPath names a consumer group.
type GroupPath struct {
	LogPath
	Group string `path:"group" doc:"Name of the consumer group" example:"workers"`
}

// ReceiptPath names one delivery of a message.
type ReceiptPath struct {
	GroupPath
	Receipt string `path:"receipt" doc:"From a receive at the same gateway"`
}

// Failure explains a nack or a reject.
type Failure struct {
	ReceiptPath
	Reason string `query:"reason" doc:"Kept with the dead letter, up to 256 bytes"`
}

type receiveInput struct {
	GroupPath
	Max    int    `query:"max" default:"1" minimum:"1" maximum:"1000" doc:"Most messages to return"`
	Wait   string `query:"wait" default:"20s" doc:"Time to wait for the first message, up to 60s"`
	Create bool   `query:"create" default:"true" doc:"Create the group if it is missing; with false, that is a 404"`
	Busy   bool   `query:"busy" doc:"The worker has unsettled messages, so it must not get a suspect"`
	Worker string `query:"worker" default:"gateway" doc:"The worker's name in the group's listings, up to 64 bytes"`

	StartWindow int `query:"start_window" minimum:"0" doc:"Most messages that count as started at once. The others are prefetched. Without it, all count as started"`

	// Release 0.14's clients send this; delete it in the next release.
	StrictStarts bool `query:"strict_starts" doc:"Has no effect"`

	// These two identify a worker that fetches ahead without a start window.
	Concurrency int    `query:"concurrency" hidden:"true"`
	WorkerKey   string `query:"worker_key" hidden:"true"`

	Retrying

	reportsStarts bool // the request has a start_window
}

type errorReplyInput struct {
	ReceiptPath
	Type string `query:"type" doc:"What callers distinguish errors by: up to 128 bytes without control characters. The default is error"`
}

type nackInput struct {
	Failure
	Delay duration `query:"delay" doc:"Time before redelivery; the default is the group's backoff"`
}

type postponeInput struct {
	ReceiptPath
	Delay duration `query:"delay" required:"true" doc:"Time before redelivery"`
}

type extendInput struct {
	ReceiptPath
	By duration `query:"by" doc:"Time from now, up to 12h; the default is the group's ack wait"`
}

type message struct {
	ID       string    `json:"id" doc:"SHARD/OFFSET, the same in every delivery. After a loss, a new message can have that of a lost one"`
	Attempt  int       `json:"attempt" doc:"Starts at 1"`
	Receipt  string    `json:"receipt" doc:"Settles or extends this delivery"`
	Deadline time.Time `json:"deadline" doc:"When the claim expires"`
	DedupID  string    `json:"dedup_id" doc:"The same in every delivery to this group, and new if the id is reused. Use it as the Idempotency-Key of a result"`
	Record
	Prefetched bool `json:"prefetched,omitempty" doc:"With start_window: start it only after an extension has succeeded. Until then, it uses no attempt"`
	OnDemand   bool `json:"on_demand,omitempty" doc:"With prefetched: extend it only if a handler is free, and not before the settlements of finished jobs"`

	Expires     time.Time `json:"expires,omitzero" doc:"When the message's TTL or its call's deadline ends. After that, release it instead of starting it"`
	StartWithin *int64    `json:"start_within_ms,omitempty" doc:"The same in milliseconds after the request was sent, for callers whose clock differs"`
}

type messageList struct {
	Items     []message `json:"items" nullable:"false"`
	AckWait   int64     `json:"ack_wait_ms" doc:"The group's ack wait, in milliseconds"`
	ExpiresIn int64     `json:"expires_in_ms" doc:"Milliseconds until the first of these claims expires, for callers whose clock differs"`
	Suspect   string    `json:"suspect,omitempty" enum:"waiting,delivered" doc:"A message may be crashing its workers. If it is waiting, settle all messages and receive without busy. If it is delivered, it is the only item: settle it before the next receive"`

	HasThrottle bool `json:"has_throttle,omitempty" doc:"The messages come from a group with a throttle. Receive no more than you can start at once"`
}

type extension struct {
	Deadline time.Time `json:"deadline" doc:"When the claim expires"`
}

func (g *Gateway) registerQueues() {
	const group = "POST /queues/{name}/groups/{group}"
	register(g, operation{
		id: "receive-messages", route: group + "/receive", tag: "messages", needs: token.Consume,
		summary: "Wait for messages and claim them", description: "A missing group is created, and then holds back the queue's messages. " +
			"Send create=false so that a misspelt name is an error.",
		returns: bodies{jsonType: messageList{}},
	}, receive)
	op := func(verb, summary string) operation {
		return operation{
			id: verb + "-message", route: group + "/receipts/{receipt}/" + verb, tag: "messages", needs: token.Consume,
			summary: summary, description: "The status is 409 if the claim has ended.",
		}
	}
	register(g, op("ack", "Mark a message as processed"), func(ctx context.Context, c *call, in *ReceiptPath) error {
		return settle(ctx, c, in, func(m *client.Message) error { return m.Ack(ctx) })
	})
	replyOp := op("reply", "Ack a message, and store a reply for its caller")
	replyOp.takes = bodies{binaryType: rawBytes()}
	replyOp.description += " The body is the reply. If it exceeds 1 MiB, the status is 413 and the message stays unsettled."
	register(g, replyOp, func(ctx context.Context, c *call, in *ReceiptPath) error {
		return settle(ctx, c, in, func(m *client.Message) error { return m.Reply(ctx, c.body) })
	})
	errorOp := op("error", "End a call with an error, without a retry or a dead letter")
	errorOp.takes = bodies{binaryType: rawBytes()}
	errorOp.description += " The body is the error's message, of which 4 KiB are kept. " +
		"If no caller awaits this group's reply, the message becomes a dead letter."
	register(g, errorOp, func(ctx context.Context, c *call, in *errorReplyInput) error {
		return settle(ctx, c, &in.ReceiptPath, func(m *client.Message) error { return m.ReplyError(ctx, in.Type, string(c.body)) })
	})
	register(g, op("nack", "Report a failed attempt"), func(ctx context.Context, c *call, in *nackInput) error {
		return settle(ctx, c, &in.ReceiptPath, func(m *client.Message) error {
			return m.NackAsync(in.Delay.value, in.Reason).Wait(ctx)
		})
	})
	register(g, op("reject", "Make a message a dead letter"), func(ctx context.Context, c *call, in *Failure) error {
		return settle(ctx, c, &in.ReceiptPath, func(m *client.Message) error { return m.Reject(ctx, in.Reason) })
	})
	register(g, op("release", "Return a message without counting an attempt"), func(ctx context.Context, c *call, in *ReceiptPath) error {
		return settle(ctx, c, in, func(m *client.Message) error { return m.Release(ctx) })
	})
	register(g, op("postpone", "Redeliver a message after a delay, without counting an attempt"), func(ctx context.Context, c *call, in *postponeInput) error {
		return settle(ctx, c, &in.ReceiptPath, func(m *client.Message) error { return m.Postpone(ctx, in.Delay.value) })
	})
	extendOp := op("extend", "Extend a message's claim")
	extendOp.returns = bodies{jsonType: extension{}}
	register(g, extendOp, extend)
	register(g, operation{
		id: "settle-messages", route: group + "/settle", tag: "messages", needs: token.Consume,
		summary: "Settle or extend many messages", takes: bodies{jsonType: settlementList{}}, returns: bodies{jsonType: settledCount{}},
		description: "If an item is malformed, nothing is settled. Otherwise the items are independent: " +
			"if some fail, the problem's errors list them, and all others took effect.",
	}, settleBatch)
}

func receive(ctx context.Context, c *call, in *receiveInput) error {
	wait, err := parseWait(in.Wait)
	if err != nil {
		return err
	}
	if in.Concurrency != 0 || in.WorkerKey != "" {
		// If the worker stalled, the messages that it has not begun would lose an attempt. The error names
		// no field in its details, because the client would then repeat the request without that.
		return badRequest("receive: concurrency and worker_key are not supported: upgrade the client, or send start_window instead")
	}
	in.reportsStarts = c.r.URL.Query().Get("start_window") != ""
	waiting, cancel := c.lasting()
	defer cancel()
	// A broker that offers a suspect delivers nothing else, so an offer ends the wait.
	gathering, decline := context.WithCancelCause(waiting)
	defer decline(nil)
	l, err := openLease(ctx, c, in, func() { decline(errDeclined) })
	if err != nil {
		return err
	}
	var claimed []*client.Message
	size, started := 0, 0
	err = gather(gathering, l.consumer.Messages, max(wait, minWait), receiveLinger, func(m *client.Message) bool {
		if !client.Internal.Prefetched(m) {
			started++
		}
		if started > in.mostStarted() {
			c.g.running.Go(func() { _ = m.Release(l.life) }) // the end of the lease releases it too
			return false
		}
		claimed, size = append(claimed, m), size+sizeOf(m.Key, m.Value, m.Headers)
		return len(claimed) < in.Max && size < maxPageBytes && !m.Suspect()
	})
	declined := errors.Is(context.Cause(gathering), errDeclined)
	if declined && errors.Is(err, code.Cancelled) && waiting.Err() == nil {
		err = nil
	}
	defer l.extendWhileSending(waiting, claimed)()
	if err == nil && !in.reportsStarts {
		claimed, err = startAll(waiting, claimed)
	}
	if err == nil {
		err = l.ended()
	}
	if err != nil {
		l.hold(nil)
		return err
	}
	list := messageList{Items: []message{}, AckWait: l.consumer.AckWait().Milliseconds()}
	list.ExpiresIn = list.AckWait
	list.HasThrottle = slices.ContainsFunc(claimed, client.Internal.Throttled)
	if declined {
		list.Suspect = "waiting"
	} else if len(claimed) > 0 && claimed[len(claimed)-1].Suspect() {
		list.Suspect = "delivered"
	}
	for i, text := range l.hold(claimed) {
		m := claimed[i]
		list.ExpiresIn = min(list.ExpiresIn, max(time.Until(m.Deadline()).Milliseconds(), 0))
		list.Items = append(list.Items, viewMessage(m, text, c.began))
	}
	err = c.ok(list)
	if err != nil || c.truncated {
		l.abandon()
	}
	return err
}

// viewMessage returns a delivery for a request that arrived at the given time.
func viewMessage(m *client.Message, receipt string, arrived time.Time) message {
	view := message{
		ID: m.ID().String(), Attempt: m.Attempt, Receipt: receipt, Deadline: m.Deadline().UTC(), DedupID: m.DedupID(),
		Record: viewRecord(&m.Record),
	}
	if client.Internal.Prefetched(m) {
		view.Prefetched, view.OnDemand = true, client.Internal.OnDemand(m)
	}
	if expires := m.Expires(); !expires.IsZero() {
		within := max(expires.Sub(arrived).Milliseconds(), 0)
		view.Expires, view.StartWithin = expires.UTC(), &within
	}
	return view
}

func settle(ctx context.Context, c *call, in *ReceiptPath, op func(*client.Message) error) error {
	r, err := findReceipt(ctx, c, in)
	if err != nil {
		return err
	}
	if err := op(r.message); err != nil {
		return claimError(err)
	}
	c.g.receipts.Delete(in.Receipt)
	c.writeHeader(http.StatusNoContent)
	return nil
}

func extend(ctx context.Context, c *call, in *extendInput) error {
	r, err := findReceipt(ctx, c, &in.ReceiptPath)
	if err != nil {
		return err
	}
	if err := r.extend(ctx, in.By.value); err != nil {
		return claimError(err)
	}
	return c.ok(extension{r.message.Deadline().UTC()})
}

// claimError reports the end of a consumer, a subscription or its credential as the end of what it held.
func claimError(err error) error {
	if e := code.From(err); e != nil && (e.Code == code.Closed || e.Code == code.Unauthenticated) {
		return code.New(code.NoLongerOwner, "%s", e.Message).WithClass(e.Class)
	}
	return err
}
