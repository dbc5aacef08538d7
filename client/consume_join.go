// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// joinSlack is how much earlier than scheduled a shard may be joined in order to share a lane.
const joinSlack = 50 * time.Millisecond

// Consume joins a group of the queue. A missing group is created with default settings, unless
// [MustExist] or [EnsureGroup] is given. ctx bounds only the set-up. The consumer runs until [Consumer.Close],
// [Consumer.Drain] or a fatal error, such as a deleted group or a revoked permission.
//
// A temporary group must be joined in every shard before ctx ends. If a shard later deletes it, because the
// consumer could not reach that shard for [GroupConfig.DeleteAfter], the consumer ends with [ErrDeleted].
//
// Brokers deliver up to [MaxInFlight] unsettled messages. Each comes with a claim, a lease that
// expires after the group's ack wait. A prefetched message is released before its claim expires,
// and is not started once its TTL or its caller's deadline has passed. See also [ConsumeBuffer].
func (q *Queue) Consume(ctx context.Context, group string, opts ...ConsumeOption) (*Consumer, error) {
	return byName(ctx, q.pub, func() (*Consumer, error) { return q.consume(ctx, group, opts) })
}

func (q *Queue) consume(ctx context.Context, group string, opts []ConsumeOption) (*Consumer, error) {
	g := &Consumer{
		c: q.c, q: q, group: group, cfg: defaultConsumeConfig(),
		ready: make(chan struct{}, 1), kick: make(chan struct{}, 1), rest: make(chan struct{}, 1), over: make(chan struct{}),
		resweep: make(chan struct{}, 1), callbacks: callbacks{client: &q.c.callbacks},
		lanes: map[*consumeLane]struct{}{}, handlers: map[*handler]struct{}{}, wait: q.c.backoff(),
		attempts: attemptLimit{gate: make(chan struct{}, 1)},
	}
	for _, o := range opts {
		o.applyConsume(&g.cfg)
	}
	if err := g.cfg.check(q.name, group); err != nil {
		return nil, err
	}
	g.buffer = g.newBuffer()
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	if err := g.ensureGroup(ctx); err != nil {
		return nil, err
	}
	r, err := q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	g.log, g.onCache = r.info.Log, r.info.Keep == wire.KeepNewest
	g.extendsGroups = extendsGroups(r.info)
	for i := range r.info.Shards {
		g.addShard(mayLackGroups(r.info, uint32(i)))
	}
	g.together = len(g.shards)
	g.ctx, g.cancel = context.WithCancel(q.c.ctx)
	if err := g.establish(ctx); err != nil {
		g.cancel()
		q.gone(r, err)
		return nil, err
	}
	q.c.watchShards(g.ctx, r.info, g.addShards)
	g.awaitLanes(ctx)
	if err := g.finishSetUp(ctx); err != nil {
		return nil, err
	}
	return g, nil
}

// establish opens the first lane, creating the group if necessary.
func (g *Consumer) establish(ctx context.Context) *Error {
	made, start := false, time.Now()
	var last *Error
	for {
		shards := g.claimDetached(time.Now())
		if len(shards) == 0 {
			if !wait.Sleep(ctx, time.Until(g.nextJoin())) {
				return g.explain(gaveUp(ctx, cmp.Or(last, ended(ctx, Refused, "consume %s", g.q.name))))
			}
			continue
		}
		l, err := g.joinFirst(ctx, shards)
		if err == nil {
			return g.start(l)
		}
		if err = g.extendGroup(ctx, g.lackingGroup(shards), err); err == nil {
			continue
		}
		switch {
		case ctx.Err() != nil:
			if last != nil {
				err = last // the cause is more useful than the timeout
			}
			return g.explain(code.New(err.Code, "consume %s: %s (gave up: %w)", g.q.name, err.Message, ctx.Err()).WithClass(Refused))
		case err.Code == code.NotFound && !made && !g.cfg.mustExist:
			made = true
			if err := g.createGroup(ctx, err); err != nil {
				if err.Class == Fatal || atLimit(err) || ctx.Err() != nil {
					return err
				}
				made, last = false, err // it may exist in the shards that are available
			}
			continue
		case g.final(err), stillAtLimit(err, start), err.Code == code.Quarantined && g.allDamaged():
			return err
		}
		last = err
	}
}

// start begins to consume over the first lane.
func (g *Consumer) start(first *consumeLane) *Error {
	g.c.mu.Lock()
	defer g.c.mu.Unlock()
	if g.c.closed {
		first.close()
		return errClosed("the client")
	}
	g.c.consumers[g] = struct{}{}
	g.adopt(first)
	g.wg.Go(g.run)
	g.wg.Go(g.sweep)
	return nil
}

// final reports whether an error ends the consumer. Transient and connection errors do not.
func (g *Consumer) final(err *Error) bool {
	switch err.Code {
	case code.Protocol, code.CorruptBatch, code.Closed, code.NoLongerOwner, code.TakenOver, code.Quarantined:
		return false
	case code.Unauthenticated:
		return !g.c.renews()
	default:
		return err.Class == Fatal
	}
}

// run joins shards that have no lane, until the consumer ends.
func (g *Consumer) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for g.ctx.Err() == nil {
		now := time.Now()
		if shards := g.claimDetached(now.Add(joinSlack)); len(shards) > 0 {
			if g.c.router.Clustered() {
				g.wg.Go(func() { g.rejoin(shards) }) // a silent broker must not delay the others
			} else {
				g.rejoin(shards)
			}
			continue
		}
		g.mergeLanes(now)
		resetTimer(timer, g.nextJoin())
		select {
		case <-g.kick:
		case <-timer.C:
		case <-g.ctx.Done():
		}
	}
}

// claimDetached returns the shards due to be joined by the given time, and marks them as joining.
func (g *Consumer) claimDetached(by time.Time) []*consumeShard {
	g.mu.Lock()
	defer g.mu.Unlock()
	var due []*consumeShard
	if g.err != nil {
		return nil
	}
	for _, s := range g.shards {
		if len(due) < max(g.together, 1) && !s.HasLane() && !s.joining && !s.joinAt.After(by) {
			s.joining = true
			due = append(due, s)
		}
	}
	return due
}

func (g *Consumer) nextJoin() (at time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.shards {
		if !s.HasLane() && !s.joining && (at.IsZero() || s.joinAt.Before(at)) {
			at = s.joinAt
		}
	}
	if len(g.redundantLanes()) > 0 && !g.buffer.Draining() && !g.merge && (at.IsZero() || g.mergeAt.Before(at)) {
		at = g.mergeAt
	}
	return at
}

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
		if err.Code == code.NotFound && len(lacking) == len(shards) {
			return // shard 0 lacks the group too, and only its join can tell a deletion from a loss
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
