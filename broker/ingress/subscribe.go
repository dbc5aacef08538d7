// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"slices"

	"margay.dev/broker/stream"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// subscribe dedicates the lane to one subscription.
func (l *lane) subscribe(ctx context.Context, corr uint64, f *wire.Subscribe) error {
	table := l.conn.srv.cfg.Table
	parts, err := l.parts(table.Load(), f)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	// The check must not keep a routing map, which would keep the shards of logs that are deleted later.
	ctx, release, refused := l.conn.subscription(ctx, l.lane, func(c *token.Claims) error { return l.maySubscribe(table.Load(), f, c) })
	if refused != nil {
		return l.lane.Send(l.frameError(corr, refused))
	}
	sub, ok, err := stream.Open(ctx, l.lane, f, parts, l.conn.srv.cfg.Wall(), l.durable())
	if err != nil {
		release()
		return l.lane.Send(l.frameError(corr, err))
	}
	for _, p := range parts {
		l.readFrom(p.Shard)
	}
	l.configure(sub, f.Log)
	opened := l.lane.Write(wire.AppendFrame(nil, corr, ok))
	l.dedicated = func() {
		defer release()
		defer sub.Close()
		defer l.stopReading()
		if opened != nil {
			l.broken(opened)
			return
		}
		l.conn.lanes.Go(func() { l.watch(ctx, sub) })
		defer l.conn.srv.metrics.watch(sub)()
		if end := sub.Serve(ctx); end != nil {
			l.endSubscription(ctx, corr, f, sub, end)
		}
	}
	return nil
}

// endSubscription sends a subscription's last frame.
func (l *lane) endSubscription(ctx context.Context, corr uint64, f *wire.Subscribe, sub *stream.Subscription, end *wire.End) {
	l.conn.srv.metrics.error(end.Code)
	l.conn.subscriptionEnded(f.Log, end)
	_ = l.lane.Write(wire.AppendFrame(nil, corr, end)) // fails only if the lane is broken
	if f.Durable != "" && end.Code == 0 {
		sub.Settle(ctx)
	}
}

// configure applies the log's quota and the lane's priority to a subscription or a watch's feed.
func (l *lane) configure(sub *stream.Subscription, log batch.LogID) {
	sub.ChargeTo(l.conn.srv.account(log))
	l.lane.ExpectBulk() // a replay must yield to responses from its first write on
}

// parts resolves a subscription's shards, and rejects duplicates.
func (l *lane) parts(m *router.Map, f *wire.Subscribe) ([]stream.Part, error) {
	if err := l.maySubscribe(m, f, l.conn.claims.Load()); err != nil {
		return nil, err
	}
	if len(f.Shards) == 0 {
		return nil, code.New(code.BadRequest, "a subscription requires at least one shard")
	}
	seen := make(map[uint32]bool, len(f.Shards))
	parts := make([]stream.Part, 0, len(f.Shards))
	for _, st := range f.Shards {
		if seen[st.Shard] {
			return nil, code.New(code.BadRequest, "shard %d is listed twice in the request", st.Shard)
		}
		seen[st.Shard] = true
		s, refused := l.led(m, f.Log, st.Shard)
		if refused != nil {
			return nil, refused
		}
		parts = append(parts, stream.Part{Start: st, Shard: s, ForKafka: l.conn.servesKafka()})
	}
	return parts, nil
}

// maySubscribe authorizes a subscription and its filters.
func (l *lane) maySubscribe(m *router.Map, f *wire.Subscribe, claims *token.Claims) error {
	rl, found := m.ByID(router.LogID(f.Log))
	if err := l.allowed(claims, rl, found, token.Subscribe); err != nil {
		return err
	}
	if f.Durable != "" && !ownsCursor(claims, rl.Name, f.Durable) {
		return foreignCursor(claims)
	}
	return mayFilter(claims, rl.Name, f.Filters)
}

// mayFilter requires every filter to be within a pattern that the token grants. A wider filter is
// refused rather than narrowed, since the reader would assume that the other keys do not exist.
func mayFilter(claims *token.Claims, name string, filters []wire.Filter) error {
	for _, f := range filters {
		if err := f.Validate(); err != nil {
			return code.New(code.BadRequest, "%w", err)
		}
	}
	patterns, limited := claims.KeyLimits(token.Subscribe, name)
	if !limited {
		return nil
	}
	if len(filters) == 0 {
		return code.New(code.PermissionDenied, "the token grants only the keys of %s that match %q: add a matching filter", name, patterns)
	}
	for _, f := range filters {
		if !slices.ContainsFunc(patterns, f.Within) {
			return code.New(code.PermissionDenied, "the filter %q is too wide: on %s the token grants only keys that match %q", f.Value, name, patterns)
		}
	}
	return nil
}

// watch reads the subscriber's commits and credit until it unsubscribes or the lane ends.
func (l *lane) watch(ctx context.Context, sub *stream.Subscription) {
	defer l.conn.cancelSubscription(l.lane, nil)
	for {
		h, err := l.lane.ReadHeader()
		if err != nil {
			l.broken(err)
			return
		}
		switch h.Type {
		case wire.TypeCommit:
			err = l.commit(ctx, sub, h)
		case wire.TypeCredit:
			err = l.credit(sub, h)
		default:
			err = l.lane.Skip(h.Size)
		}
		if err != nil {
			l.broken(err)
			return
		}
		if h.Type == wire.TypeUnsubscribe {
			return
		}
	}
}

// credit passes a Credit frame to the subscription. A malformed one is a protocol error, because the frame
// has no response, and the subscription would stall without it.
func (l *lane) credit(sub *stream.Subscription, h wire.Header) error {
	var f wire.Credit
	if int(h.Size) != f.Size() || h.Flags != 0 {
		return code.New(code.Protocol, "frame %s: unexpected size %d or flags %#02x", h.Type, h.Size, h.Flags)
	}
	body, err := l.lane.AppendBody(nil)
	if err != nil {
		return err
	}
	if err := f.Parse(body); err != nil {
		return err
	}
	sub.Grant(f.Bytes)
	return nil
}
