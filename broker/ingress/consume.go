// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// consuming is a lane dedicated to one consumer of a group.
type consuming struct {
	*lane
	q *queue.Lane
}

// consume dedicates the lane to a consumer. After a refusal the lane remains usable.
func (l *lane) consume(ctx context.Context, corr uint64, f *wire.Consume) error {
	patterns := l.consumeLimits(l.conn.claims.Load(), f.Log)
	parts, err := l.consumed(f, patterns)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	ctx, release, refused := l.conn.subscription(ctx, l.lane, func(c *token.Claims) error { return l.mayConsumeKeys(c, f.Log, patterns) })
	if refused != nil {
		return l.lane.Send(l.frameError(corr, refused))
	}
	unmark := l.conn.markConsumer(l.lane, f.Consumer)
	features := l.conn.agreed()
	q, ok, err := queue.Open(ctx, l.lane, f, parts, queue.Config{
		Resolve: func(n uint32) (queue.Shard, *code.Error) {
			s, refused := l.led(l.conn.srv.cfg.Table.Load(), f.Log, n)
			if refused != nil {
				return nil, refused // avoid a non-nil interface holding a nil pointer
			}
			return s, nil
		},
		Ended: func(n uint32, why *code.Error) {
			l.conn.srv.metrics.error(why.Code)
			l.conn.subscriptionEnded(f.Log, &wire.End{Shard: n, Code: why.Code, Message: why.Message})
		},
		Stats:    &l.conn.srv.metrics.queues,
		Quota:    l.conn.srv.account(f.Log),
		Keys:     patterns,
		Stopping: l.conn.srv.draining,
		Notify:   features.Has(wire.FeatureGroupChanges),
		Starts:   features.Has(wire.FeatureStarts),
		Batches:  features.Has(wire.FeatureBatchConsumer),
	})
	if err != nil {
		unmark()
		release()
		return l.lane.Send(l.frameError(corr, err))
	}
	uncount := l.conn.srv.metrics.consumes(q)
	for _, p := range parts {
		l.readFrom(p.Shard.(*host.Shard)) // consumed returns no other type
	}
	x := &consuming{l, q}
	if err := l.lane.Write(wire.AppendFrame(nil, corr, ok)); err != nil {
		q.Leave() // the consumer has received nothing
		l.conn.cancelSubscription(l.lane, nil)
	}
	l.conn.lanes.Go(func() { x.read(ctx) })
	l.dedicated = func() {
		defer release()
		defer unmark()
		defer uncount()
		defer l.stopReading()
		if end := q.Serve(ctx); end != nil {
			x.sendEnd(corr, f.Log, end)
		}
	}
	return nil
}

// sendEnd sends the consumer's last frame.
func (x *consuming) sendEnd(corr uint64, log batch.LogID, end *wire.ConsumeEnd) {
	if end.Code != 0 {
		x.conn.srv.metrics.error(end.Code)
		x.conn.subscriptionEnded(log, &wire.End{Shard: end.Shard, Code: end.Code, Message: end.Message})
	}
	_ = x.lane.lane.Write(wire.AppendFrame(nil, corr, end)) // fails only if the lane is broken
}

// read processes the consumer's frames until the lane ends.
func (x *consuming) read(ctx context.Context) {
	defer x.conn.cancelSubscription(x.lane.lane, nil)
	for {
		h, err := x.lane.lane.ReadHeader()
		if err == nil {
			err = x.frame(ctx, h)
		}
		if errors.Is(err, code.ShuttingDown) { // a reset with this code means Leave
			x.q.Leave()
		}
		if err != nil {
			x.broken(err)
			return
		}
	}
}

// frame handles one frame. An error ends the lane.
func (x *consuming) frame(ctx context.Context, h wire.Header) error {
	err := h.Supported()
	switch {
	case err != nil:
	case h.Type != wire.TypeSettle && h.Type != wire.TypeExtend && h.Type != wire.TypeFlow && h.Type != wire.TypeLeave:
		err = code.New(code.BadRequest, "frame %s is not allowed on a consume lane", h.Type)
	case h.Size > maxBody(h.Type):
		err = code.New(code.TooLarge, "frame %s of %d bytes is too large", h.Type, h.Size).With(code.DetailLimit, uint64(maxBody(h.Type)))
	}
	if err != nil {
		x.refuse(ctx, h.Corr, err)
		return x.lane.lane.Skip(h.Size)
	}
	body, err := x.readBody(h)
	if err != nil {
		return err
	}
	switch h.Type {
	case wire.TypeSettle:
		dispatch(ctx, x, h, body, &wire.Settle{}, func(f *wire.Settle) { x.q.Settle(ctx, h.Corr, f) })
	case wire.TypeExtend:
		dispatch(ctx, x, h, body, &wire.Extend{}, func(f *wire.Extend) { x.q.Extend(ctx, h.Corr, f) })
	case wire.TypeFlow:
		dispatch(ctx, x, h, body, &wire.Flow{}, x.q.Flow)
	default:
		dispatch(ctx, x, h, body, &wire.Leave{}, func(*wire.Leave) { x.q.Leave() })
	}
	return ctx.Err()
}

// readBody reads a frame's body, and reports the progress of a large one.
func (x *consuming) readBody(h wire.Header) ([]byte, error) {
	const small = 4 << 10 // a few packets, which only a loss delays
	if h.Size <= small {
		return x.lane.lane.AppendBody(nil)
	}
	began := time.Now()
	body, err := x.lane.lane.AppendBodyInSteps(nil, func() { x.q.Arriving(began) })
	if err == nil {
		x.q.Arriving(began)
	}
	return body, err
}

// dispatch parses a frame and passes it on.
func dispatch[F wire.Frame](ctx context.Context, x *consuming, h wire.Header, body []byte, f F, to func(F)) {
	if err := wire.ParseFrame(h, f, body); err != nil {
		x.refuse(ctx, h.Corr, badFrame(err))
		return
	}
	to(f)
}

// refuse queues an error response after the frames already pending.
func (x *consuming) refuse(ctx context.Context, corr uint64, err error) {
	x.conn.srv.metrics.error(code.From(err).Code)
	x.q.Refuse(ctx, corr, err)
}

// consumed resolves a consumer's shards, and rejects duplicates.
func (l *lane) consumed(f *wire.Consume, patterns []string) ([]queue.Part, error) {
	if err := l.mayConsumeKeys(l.conn.claims.Load(), f.Log, patterns); err != nil {
		return nil, err
	}
	m := l.conn.srv.cfg.Table.Load()
	seen := make(map[uint32]bool, len(f.Shards))
	parts := make([]queue.Part, 0, len(f.Shards))
	for _, n := range f.Shards {
		if seen[n] {
			return nil, code.New(code.BadRequest, "shard %d is listed twice in the request", n)
		}
		seen[n] = true
		s, refused := l.led(m, f.Log, n)
		if refused != nil {
			return nil, refused
		}
		parts = append(parts, queue.Part{ID: n, Shard: s})
	}
	return parts, nil
}

// mayConsume returns an error unless claims allow consuming and settling a log's messages.
func (l *lane) mayConsume(claims *token.Claims, id batch.LogID) error {
	rl, found := l.conn.srv.cfg.Table.Load().ByID(router.LogID(id))
	if err := l.allowed(claims, rl, found, token.Consume); err != nil {
		return err
	}
	return checkGroupStorage(infoOf(rl))
}

// checkGroupStorage rejects a memory log, because settlements must survive a restart.
func checkGroupStorage(info *control.Log) error {
	if info.Storage == control.StorageMemory {
		return code.New(code.BadRequest, "a log in memory cannot have consumer groups")
	}
	return nil
}

// maxSettleFrame limits the body of a Settle, which may carry thousands of reasons.
const maxSettleFrame = 4 << 20
