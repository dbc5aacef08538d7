// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"time"

	"margay.dev/client"
	"margay.dev/wire/token"
)

// MessagePath names a message within its queue.
type MessagePath struct {
	Shard  uint32 `path:"shard" doc:"The first part of the message's id"`
	Offset uint64 `path:"offset" doc:"The second part of the message's id"`
}

func (p MessagePath) id() client.MessageID { return client.MessageID{Shard: p.Shard, Offset: p.Offset} }

type stateInput struct {
	GroupPath
	MessagePath
}

// MessageChange selects a message in one group or in all.
type MessageChange struct {
	LogPath
	MessagePath
	Group string `query:"group" doc:"Change the message only for this group; the default is every group"`
}

type rescheduleInput struct {
	MessageChange
	Delay duration  `query:"delay" doc:"Time from now until the message is due"`
	At    time.Time `query:"at" doc:"When the message is due, instead of a delay"`
}

type messageState struct {
	ID       string    `json:"id" doc:"SHARD/OFFSET"`
	State    string    `json:"state" enum:"ready,delayed,in_flight,dead,settled" doc:"A settled message was acked, cancelled, discarded or deleted, or has expired"`
	Attempts int       `json:"attempts" doc:"Failed attempts so far; 0 once the message is settled"`
	Due      time.Time `json:"due,omitzero" doc:"When a delayed message is due"`
	Worker   string    `json:"worker,omitempty" doc:"The consumer that holds a message in flight"`
	Error    string    `json:"error,omitempty" doc:"Why the last attempt failed, unless the message is in flight"`
}

type groupDepth struct {
	Ready    uint64 `json:"ready" doc:"Messages that can be delivered now"`
	Delayed  uint64 `json:"delayed" doc:"Messages that are not due yet"`
	InFlight uint64 `json:"in_flight" doc:"Messages held by consumers"`
	Dead     uint64 `json:"dead" doc:"Dead letters"`
	Exact    bool   `json:"exact" doc:"False if ready and delayed are estimates"`
	Paused   bool   `json:"paused"`
}

type changedCount struct {
	Count uint64 `json:"count" doc:"Groups in which the message was changed"`
}

func (g *Gateway) registerJobs() {
	const (
		group    = "GET /queues/{name}/groups/{group}"
		message  = "/messages/{shard}/{offset}"
		refusals = "If no group can change the message, the status is 409 while it is in flight, and 404 once it is settled or dead."
	)
	register(g, operation{
		id: "get-message-state", route: group + message, tag: "messages", needs: token.Consume,
		summary: "Get a message's state in a group", returns: bodies{jsonType: messageState{}},
	}, getMessageState)
	register(g, operation{
		id: "get-group-depth", route: group + "/depth", tag: "messages", needs: token.Consume, manages: true,
		summary:     "Count a group's unsettled messages",
		description: "Unlike the group's document, this reads the backlog if that is needed to find delayed messages.",
		returns:     bodies{jsonType: groupDepth{}},
	}, getGroupDepth)
	register(g, operation{
		id: "cancel-message", route: "POST /queues/{name}" + message + "/cancel", command: true, tag: "messages", needs: token.Consume, manages: true,
		summary: "Settle a waiting message without delivering it", description: refusals, returns: bodies{jsonType: changedCount{}},
	}, cancelMessage)
	register(g, operation{
		id: "reschedule-message", route: "POST /queues/{name}" + message + "/reschedule", command: true, tag: "messages", needs: token.Consume, manages: true,
		summary: "Change when a waiting message is due", description: refusals, returns: bodies{jsonType: changedCount{}},
	}, rescheduleMessage)
}

func getMessageState(ctx context.Context, c *call, in *stateInput) error {
	m, err := c.session.queue(c.log).Group(in.Group).Message(ctx, in.id())
	if err != nil {
		return err
	}
	view := messageState{ID: in.id().String(), State: "settled"}
	if m == nil {
		return c.ok(view)
	}
	view.Attempts, view.Worker, view.Error = m.Attempts, m.Consumer, m.Error
	switch m.State {
	case client.Delayed:
		view.State, view.Due = "delayed", m.Due.UTC()
	case client.InFlight:
		view.State = "in_flight"
	case client.Dead:
		view.State = "dead"
	default:
		view.State = "ready"
	}
	return c.ok(view)
}

func getGroupDepth(ctx context.Context, c *call, in *GroupPath) error {
	g, err := c.session.queue(c.log).Group(in.Group).Info(ctx, client.Counted())
	if err != nil {
		return err
	}
	return c.ok(groupDepth{Ready: g.Ready, Delayed: g.Delayed, InFlight: g.InFlight, Dead: g.Dead, Exact: g.Exact, Paused: g.Paused})
}

// changer is a queue or one of its groups.
type changer interface {
	Cancel(ctx context.Context, messages ...client.MessageID) (uint64, error)
	Reschedule(ctx context.Context, due time.Time, messages ...client.MessageID) (uint64, error)
}

func (in *MessageChange) target(c *call) changer {
	queue := c.session.queue(c.log)
	if in.Group == "" {
		return queue
	}
	return queue.Group(in.Group)
}

func cancelMessage(ctx context.Context, c *call, in *MessageChange) error {
	n, err := in.target(c).Cancel(ctx, in.id())
	if err != nil {
		return err
	}
	return c.ok(changedCount{n})
}

func rescheduleMessage(ctx context.Context, c *call, in *rescheduleInput) error {
	query := c.r.URL.Query()
	hasDelay, hasTime := query.Get("delay") != "", query.Get("at") != ""
	if hasDelay == hasTime {
		return badRequest("want either delay or at")
	}
	now := time.Now()
	due := now.Add(in.Delay.value)
	if hasTime {
		due = in.At
	}
	if due.Before(now) { // the zero time and others before 1970 cannot be stored
		due = now
	}
	n, err := in.target(c).Reschedule(ctx, due, in.id())
	if err != nil {
		return err
	}
	return c.ok(changedCount{n})
}
