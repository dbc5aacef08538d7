// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync"
	"sync/atomic"

	"margay.dev/broker/cache"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/broker/stream"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// watching is a lane dedicated to the watches of one log.
type watching struct {
	*lane
	log batch.LogID
	w   atomic.Pointer[cache.Watcher] // nil before the first watch

	mu      sync.Mutex
	scatter map[uint32]func() bool // by shard: stops waiting for its keys to be scattered
}

// watchLane dedicates the lane to watches. After a refusal the lane remains usable.
func (l *lane) watchLane(ctx context.Context, corr uint64, f *wire.Watch) error {
	x := &watching{lane: l, log: f.Log, scatter: map[uint32]func() bool{}}
	claims, err := x.may(ctx, f)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	ctx, release, refused := l.conn.subscription(ctx, l.lane, x.regrant)
	if refused != nil {
		return l.lane.Send(l.frameError(corr, refused))
	}
	ignoreGrowth := l.endWatchesIfGrown(f.Log)
	w := cache.NewWatcher(ctx, l.lane, cache.Config{
		Resolve: x.resolve,
		Refuse:  func(corr uint64, why error) { l.sendError(corr, code.From(why)) },
		Ended: func(why *code.Error) {
			l.conn.srv.metrics.error(why.Code)
			l.conn.subscriptionEnded(f.Log, &wire.End{Code: why.Code, Message: why.Message})
		},
		Serving: func(feed *stream.Subscription) func() {
			l.configure(feed, x.log)
			return l.conn.srv.metrics.watch(feed)
		},
		Held:       &l.conn.watches,
		Registered: &l.conn.shardWatches,
		Admit:      l.conn.srv.cfg.Memory.AdmitSubscription,
		Stats:      &l.conn.srv.metrics.watches,
	})
	x.w.Store(w)
	l.conn.lanes.Go(func() {
		defer l.conn.cancelSubscription(l.lane, nil)
		if x.add(corr, f, claims) == nil {
			x.read(ctx)
		}
	})
	l.dedicated = func() {
		defer release()
		defer ignoreGrowth()
		defer l.stopReading()
		defer x.forgetShards()
		w.Wait()
	}
	return nil
}

// resolve returns a shard for a new feed.
func (x *watching) resolve(n uint32) (*host.Shard, *code.Error) {
	s, refused := x.led(x.conn.srv.cfg.Table.Load(), x.log, n)
	if refused == nil {
		refused = s.CheckLease() // its lapse would end the watches of the other shards again
	}
	if refused != nil {
		return nil, refused
	}
	x.readFrom(s)
	x.endIfScattered(s)
	return s, nil
}

// endIfScattered ends the lane's watches once the shard's keys are scattered, because they would miss
// changes in other shards.
func (x *watching) endIfScattered(s *host.Shard) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if stop := x.scatter[s.Ref.Shard]; stop != nil {
		stop()
	}
	x.scatter[s.Ref.Shard] = s.PlacementTracker().OnScattered(func() { x.conn.cancelSubscription(x.lane.lane, shard.ErrScattered(noWatches)) })
}

// forgetShards undoes endIfScattered.
func (x *watching) forgetShards() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, stop := range x.scatter {
		stop()
	}
}

// read processes Watch and Unwatch frames until the lane ends.
func (x *watching) read(ctx context.Context) {
	for {
		h, err := x.lane.lane.ReadHeader()
		if err == nil {
			err = x.frame(ctx, h)
		}
		if err != nil {
			x.broken(err)
			return
		}
	}
}

// frame handles one frame. An error ends the lane.
func (x *watching) frame(ctx context.Context, h wire.Header) error {
	if err := h.Supported(); err != nil {
		return x.skip(h, err)
	}
	if h.Type != wire.TypeWatch && h.Type != wire.TypeUnwatch {
		return x.skip(h, code.New(code.BadRequest, "frame %s is not allowed on a watch lane", h.Type))
	}
	if limit := maxBody(h.Type); h.Size > limit {
		return x.skip(h, code.New(code.TooLarge, "frame %s of %d bytes is too large", h.Type, h.Size).With(code.DetailLimit, uint64(limit)))
	}
	body, err := x.lane.lane.AppendBody(nil)
	if err != nil {
		return err
	}
	if h.Type == wire.TypeUnwatch {
		var f wire.Unwatch
		if err = wire.ParseFrame(h, &f, body); err != nil {
			err = badFrame(err)
		} else {
			err = x.w.Load().Unwatch(h.Corr, &f)
		}
		return x.respondIfFailed(h.Corr, err)
	}
	var f wire.Watch
	if err := wire.ParseFrame(h, &f, body); err != nil {
		return x.respondIfFailed(h.Corr, badFrame(err))
	}
	claims, err := x.may(ctx, &f)
	if err != nil {
		return x.respondIfFailed(h.Corr, err)
	}
	return x.add(h.Corr, &f, claims)
}

// respondIfFailed sends err, if any. The watcher sends the successful responses.
func (x *watching) respondIfFailed(corr uint64, err error) error {
	if err == nil {
		return nil
	}
	return x.lane.lane.Send(x.frameError(corr, err))
}

// add starts an authorized watch, and rechecks it if the token has changed meanwhile.
func (x *watching) add(corr uint64, f *wire.Watch, claims *token.Claims) error {
	err := x.w.Load().Watch(corr, f)
	if now := x.conn.claims.Load(); now != claims {
		if denied := x.regrant(now); denied != nil {
			x.conn.cancelSubscription(x.lane.lane, denied)
		}
	}
	return x.respondIfFailed(corr, err)
}

// may checks a watch's log, grant and shard.
func (x *watching) may(ctx context.Context, f *wire.Watch) (*token.Claims, error) {
	if f.Log != x.log {
		return nil, code.New(code.BadRequest, "all watches on a lane must be for the same log")
	}
	claims := x.conn.claims.Load()
	m := x.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	limited, err := x.mayReadOf(claims, rl, found)
	if err == nil && limited {
		err = mayFilter(claims, rl.Name, filtersOf(f.Filter))
	}
	if err != nil {
		return nil, err
	}
	s, refused := x.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	if err := checkKeyed(s); err != nil {
		return nil, err
	}
	return claims, x.requireHome(ctx, s, noWatches)
}

// regrant ends the watches that a new token does not allow. It returns an error if it allows none.
func (x *watching) regrant(claims *token.Claims) error {
	rl, found := x.conn.srv.cfg.Table.Load().ByID(router.LogID(x.log))
	limited, err := x.mayReadOf(claims, rl, found)
	if err != nil {
		return err
	}
	if w := x.w.Load(); w != nil && limited {
		w.Regrant(func(f wire.Filter) error { return mayFilter(claims, rl.Name, filtersOf(f)) })
	}
	return nil
}
