// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"log/slog"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/client/internal/settle"
	"margay.dev/wire/batch"
)

// detached takes the place of the broker for a message of [margay.dev/client/clienttest]. Consumer.mu guards it.
type detached struct {
	settlement settle.Token
	published  []Record
}

// DetachedMessage returns a first delivery of rec whose consumer has no broker.
func (hook) DetachedMessage(rec Record) *Message {
	c := &Client{cfg: config{logger: slog.New(slog.DiscardHandler)}}
	g := &Consumer{c: c, q: &Queue{c: c, name: "test"}, group: "test", detached: &detached{}}
	ackWait := micros(batch.DefaultGroupSettings().AckWait)
	return &Message{Record: rec, Attempt: 1, g: g, claim: prefetch.DetachedClaim(rec.Shard, time.Now(), ackWait)}
}

// HandleDetached calls fn for a [hook.DetachedMessage], and settles it as [Queue.Work] would. It returns
// the settlement, the records of [Message.AckAndPublish] and the result of fn.
func (hook) HandleDetached(ctx context.Context, fn Handler, m *Message) (settle.Token, []Record, error) {
	h := &handler{g: m.g, ctx: ctx, asked: context.WithoutCancel(ctx)}
	err := fn(ctx, m)
	failed := h.classify(err)
	h.postpone(ctx, m, failed)
	h.settle(m, failed)
	m.g.mu.Lock()
	defer m.g.mu.Unlock()
	return m.g.detached.settlement, m.g.detached.published, err
}
