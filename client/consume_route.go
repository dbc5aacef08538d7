// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/client/internal/routing"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// route picks a leader and returns those of the shards that it leads. The remaining shards are
// released for another join.
func (g *Consumer) route(ctx context.Context, shards []*consumeShard) (*routing.Target, []*consumeShard) {
	ids := make([]uint32, len(shards))
	for i, s := range shards {
		ids[i] = s.ID()
	}
	target, others := g.c.router.Resolve(ctx, g.log, ids...)
	if len(others) == 0 {
		return target, shards
	}
	g.mu.Lock()
	for _, id := range others {
		g.shards[id].joining = g.closing
	}
	led := make([]*consumeShard, len(target.Shards))
	for i, id := range target.Shards {
		led[i] = g.shards[id]
	}
	g.mu.Unlock()
	wait.Signal(g.kick)
	return target, led
}

// joinFirst opens the consumer's first lane. In a cluster, repeated calls try the leaders in turn.
func (g *Consumer) joinFirst(ctx context.Context, shards []*consumeShard) (*consumeLane, *Error) {
	if !g.c.router.Clustered() {
		l, _, err := g.join(ctx, shards)
		return l, err
	}
	// The first broker delivers first. If it were always the same, short-lived consumers would
	// starve the shards of the others.
	first := g.c.rng.IntN(len(shards))
	shards = slices.Concat(shards[first:], shards[:first])
	slices.SortStableFunc(shards, func(a, b *consumeShard) int { return a.joinAt.Compare(b.joinAt) })
	ctx, done := g.firstJoin.Next(ctx, g.c.router.Waits())
	defer done()
	l, _, err := g.join(ctx, shards)
	return l, err
}

// awaitLanes gives a new consumer time to join the other brokers of a cluster. The consumer starts
// without a broker that takes longer, and joins its shards in the background.
func (g *Consumer) awaitLanes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.c.router.Waits().Patience())
	defer cancel()
	for g.c.router.Clustered() && !g.allJoined() {
		select {
		case <-g.rest:
		case <-g.over:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (g *Consumer) allJoined() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return !s.HasLane() })
}

// rejoin makes one attempt to join shards that have no lane.
func (g *Consumer) rejoin(shards []*consumeShard) {
	defer wait.Signal(g.kick)
	lacking := g.lackingGroup(shards)
	l, shards, err := g.join(g.ctx, shards)
	if err != nil {
		lacking = slices.DeleteFunc(lacking, func(id uint32) bool { // another broker leads it
			return !slices.ContainsFunc(shards, func(s *consumeShard) bool { return s.ID() == id })
		})
		if err = g.extendGroup(g.ctx, lacking, err); err == nil {
			return
		}
	}
	if err != nil && g.mayCreate(shards, err) {
		if err = g.createGroup(g.ctx, err); err == nil {
			return
		}
	}
	switch {
	case err == nil:
		g.adopt(l)
		if !g.c.router.Clustered() || g.allJoined() {
			g.status(Status{Connected: true})
		}
	case g.ctx.Err() != nil:
	case g.final(err):
		g.end(g.explainEnd(err))
	default:
		g.status(Status{Err: err, Attempt: 1})
	}
}

// redundantLanes returns the lanes that share their broker with another lane. The caller holds
// g.mu.
func (g *Consumer) redundantLanes() (lanes []*consumeLane) {
	perBroker := map[string]int{}
	for l := range g.lanes {
		perBroker[l.target.Address]++
	}
	for l := range g.lanes {
		if perBroker[l.target.Address] > 1 {
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// createGroup creates the consumer's group. In a cluster it does not wait long for an unavailable
// shard, where a later join creates the group.
func (g *Consumer) createGroup(ctx context.Context, notFound *Error) *Error {
	if g.c.router.Clustered() {
		var done func()
		ctx, done = g.creation.Next(ctx, g.c.router.Waits())
		defer done()
	}
	return g.createAgain(ctx, notFound)
}

// mayCreate reports whether a join failed because the group is missing but was not deleted. Either
// another consumer has created it in only some shards so far, or a forced promotion has lost it.
func (g *Consumer) mayCreate(shards []*consumeShard, err *Error) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	about, one := err.Details.Get(code.DetailShard)
	deleted := slices.ContainsFunc(shards, func(s *consumeShard) bool {
		other := err.Generation != 0 && one && uint64(s.ID()) != about
		return !other && s.WasJoined() && s.Claims().Generation >= err.Generation
	})
	return err.Code == code.NotFound && !deleted && !g.cfg.mustExist
}
