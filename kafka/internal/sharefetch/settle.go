// SPDX-License-Identifier: Apache-2.0

package sharefetch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/sharesession"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// settling is a settlement or an extension in flight.
type settling struct {
	part    *part
	call    link.Call
	extends bool
}

// acknowledge sends the request's acknowledgements to their shards.
func (h *Handler) acknowledge(x *exchange) (pending []settling) {
	terms := sharesession.Terms{
		MayRenew: x.renews, Closing: x.Epoch == sharesession.EpochClose,
		RenewedUntil: func(id sharesession.LaneID) time.Time { return time.Now().Add(h.laneByID(id).AckWait) },
	}
	for _, p := range x.parts {
		if len(p.batches) == 0 {
			continue
		}
		t, lookup := h.topic(p.Topic)
		if p.ackErr = h.Catalog.CheckLeader(t, lookup, p.Index); p.ackErr != nil {
			h.abandon(p.Partition)
			continue
		}
		var settlements []sharesession.Settlement
		settlements, p.ackErr = h.session.Acknowledge(p.Partition, p.batches, terms)
		for _, s := range settlements {
			l, shard := h.laneByID(s.Lane), uint32(p.Index)
			for runs := range slices.Chunk(s.Runs, wire.MaxSettleRuns) {
				call := l.Settle(wire.Settle{Shard: shard, Resets: s.Resets, Generation: s.Generation, Runs: runs})
				pending = append(pending, settling{part: p, call: call})
			}
			if len(s.Renewed) > 0 {
				call := l.Extend(wire.Extend{Shard: shard, Resets: s.Resets, Generation: s.Generation, Tokens: s.Renewed})
				pending = append(pending, settling{part: p, call: call, extends: true})
			}
		}
	}
	return pending
}

// awaitSettlements notes the shards' responses in the parts.
func (h *Handler) awaitSettlements(ctx context.Context, x *exchange, pending []settling) {
	for _, s := range pending {
		refused, err := s.wait(ctx)
		switch {
		case err != nil:
			s.part.ackErr = shardError(err)
			h.abandon(s.part.Partition)
			if x.fetches() && h.session.Fetches(s.part.Partition) {
				x.fail(s.part.Partition, s.part.ackErr)
			}
		case refused > 0:
			s.part.ackErr = cmp.Or(s.part.ackErr, sharesession.NotHeld(uint64(refused)))
		}
	}
}

// wait returns the number of claims that had ended.
func (s *settling) wait(ctx context.Context) (refused int, _ *code.Error) {
	if s.extends {
		var f wire.Extended
		err := s.call.Wait(ctx, &f)
		return len(f.Failed), err
	}
	var f wire.Settled
	err := s.call.Wait(ctx, &f)
	return len(f.Failed), err
}

// abandon forgets the claims in a partition whose shard cannot settle them. The member is not at fault, so
// it retires their lanes: if the shard still holds the claims, leaving ends them without an attempt.
func (h *Handler) abandon(p sharesession.Partition) {
	h.session.DropAll(p)
	for _, l := range h.lanes {
		if l.topic.ID == p.Topic && l.serves(uint32(p.Index)) {
			l.retired = true
		}
	}
}
