// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"margay.dev/wire/code"
)

// Message returns a message with its state in the group, without claiming it. If the message is
// settled (acked, cancelled, discarded, expired or deleted), it returns nil and no error. If the
// queue never had the message, the error is [ErrNotFound]. It requires the consume grant.
func (g *Group) Message(ctx context.Context, id MessageID) (*QueueRecord, error) {
	m, err := g.message(ctx, id)
	return m, orNil(err)
}

func (g *Group) message(ctx context.Context, id MessageID) (*QueueRecord, *Error) {
	if err := checkGroup(g.q.name, g.name); err != nil {
		return nil, err
	}
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	r, err := g.q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	if int64(id.Shard) >= int64(len(r.lanes)) {
		return nil, code.New(code.NotFound, "queue %s has no shard %d", g.q.name, id.Shard)
	}
	if err := g.q.extendGroups(ctx, g.name); err != nil {
		return nil, err
	}
	m, err := g.unsettled(ctx, r, id)
	if err != nil && g.q.pub.recreated(ctx, r, err) {
		return g.message(ctx, id)
	}
	if m != nil || err != nil {
		return m, err
	}
	state, err := g.q.groupState(ctx, r.info.Log, id.Shard, g.name)
	if err != nil {
		return nil, err
	}
	if id.Offset >= state.End {
		return nil, code.New(code.NotFound, "queue %s has no message %s", g.q.name, id)
	}
	// The first request also misses a message that was committed or relocated while it ran.
	return g.unsettled(ctx, r, id)
}

// unsettled returns the message if its shard lists it as ready, delayed, in flight or dead.
func (g *Group) unsettled(ctx context.Context, r *route, id MessageID) (*QueueRecord, *Error) {
	f := findConfig{group: g.name, states: Ready | Delayed | InFlight | Dead, page: 1}
	ask := f.request(r.info.Log, id.Shard)
	if id.Offset > 0 {
		ask.HasAfter, ask.After = true, id.Offset-1
	}
	page, err := g.q.browse(ctx, r, ask)
	if err != nil || len(page.Messages) == 0 || page.Messages[0].Offset != id.Offset {
		return nil, err
	}
	return queueRecord(id.Shard, &page.Messages[0])
}
