// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/client/internal/prefetch"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// consumeLane connects a consumer to some of its shards. One goroutine reads it and one writes.
// There is one lane per broker, unless a shard had to be rejoined separately.
type consumeLane struct {
	*leaderLane
	g           *Consumer
	concurrency int
	small       []byte
	arena       []byte

	down chan struct{} // closed once err is set
	once sync.Once
	err  *Error

	// Under Consumer.mu.
	state  *prefetch.Lane // nil until the broker has accepted the join
	useful bool

	wake chan struct{} // capacity 1
}

// join opens a lane to those of the claimed shards that have the same leader, and returns them. On
// failure it schedules another attempt.
func (g *Consumer) join(ctx context.Context, shards []*consumeShard) (*consumeLane, []*consumeShard, *Error) {
	limited, cancel := context.WithTimeout(ctx, g.c.cfg.subscribeTimeout)
	defer cancel()
	target, shards := g.route(limited, shards)
	l, responded, err := g.open(limited, target, shards)
	if err == nil {
		g.mu.Lock()
		g.together = len(g.shards)
		g.mu.Unlock()
		return l, shards, nil
	}
	e := code.From(err)
	defer g.endIfAllDamaged(e)
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	about, one := e.Details.Get(code.DetailShard)
	switch {
	case len(shards) == 1:
		about, one = uint64(shards[0].ID()), true
	case responded && !one && !g.final(e):
		g.together = len(shards) / 2 // one shard may be the cause, so try fewer at a time
	}
	at := now.Add(e.RetryAfter)
	if !one {
		at = at.Add(g.wait.Next())
	}
	for _, s := range shards {
		s.joining, s.joinAt = false, now // one that fails does not keep the others waiting
		switch {
		case !one:
			s.joinAt = at
		case uint64(s.ID()) == about:
			s.joinAt, s.damaged = at.Add(s.wait.Next()), e.Code == code.Quarantined
		}
	}
	return nil, shards, e
}

// endIfAllDamaged ends a running consumer if a join was refused as quarantined and no shard is left
// to consume from.
func (g *Consumer) endIfAllDamaged(err *Error) {
	g.mu.Lock()
	started := slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return s.WasJoined() })
	g.mu.Unlock()
	if err.Code == code.Quarantined && started && g.allDamaged() {
		g.end(err)
	}
}

// open makes one attempt to join. If responded is set, the error came from the broker.
func (g *Consumer) open(ctx context.Context, target *routing.Target, shards []*consumeShard) (_ *consumeLane, responded bool, _ error) {
	leader, err := openLeaderLane(ctx, target, link.Consuming)
	if err != nil {
		return nil, false, err
	}
	defer leader.unbind() // once joined, a shard that moves leaves the lane without disturbing the others
	l := &consumeLane{leaderLane: leader, g: g, down: make(chan struct{}), wake: make(chan struct{}, 1)}
	if err := leader.handshake(ctx, func() (err error) {
		responded, err = l.consume(shards)
		return err
	}); err != nil {
		return nil, responded, err
	}
	return l, true, nil
}

// consume sends the first frame of the lane and reads the response. The lane joins without credit,
// which its writer grants later. Otherwise an abandoned join would look like a consumer that crashed
// on its first messages.
func (l *consumeLane) consume(shards []*consumeShard) (responded bool, _ error) {
	g := l.g
	req := &wire.Consume{Log: g.log, Group: g.group, Consumer: g.cfg.name}
	for _, s := range shards {
		req.Shards = append(req.Shards, s.ID())
	}
	g.mu.Lock()
	l.concurrency = g.buffer.Concurrency()
	req.Concurrency = uint32(l.concurrency)
	g.mu.Unlock()
	var ok wire.Consumed
	if refused, err := l.request("consume", prefetch.CorrConsume, req, &ok); err != nil {
		return refused, err
	}
	return false, l.place(req.Shards, &ok)
}

func (l *consumeLane) place(shards []uint32, ok *wire.Consumed) error {
	g := l.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.checkSameGroup(ok); err != nil {
		return err
	}
	state, err := g.buffer.Joined(shards, ok, l, time.Now())
	if err != nil {
		return err
	}
	l.state = state
	g.recheckClaims()
	return nil
}

// adopt starts a lane that has joined.
func (g *Consumer) adopt(l *consumeLane) {
	g.mu.Lock()
	g.lanes[l] = struct{}{}
	l.state.Start(time.Now())
	for _, s := range l.state.Shards() {
		g.shards[s.ID()].joining = false
	}
	if g.closing || (g.buffer.Concurrency() > l.concurrency && g.buffer.Out() == 0) {
		l.state.Leave(time.Now().Add(prefetch.CloseWait))
	}
	g.merge, g.mergeAt = false, time.Now().Add(g.cfg.mergeAfter)
	g.mu.Unlock()
	wait.Signal(g.rest)
	g.wg.Go(l.run)
}

// mergeLanes leaves lanes that lead to the same broker once no message is in progress. Their shards
// then rejoin on one lane and share its in-flight limit.
func (g *Consumer) mergeLanes(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.redundantLanes()) == 0 || g.buffer.Draining() || now.Before(g.mergeAt) {
		return
	}
	if g.merge = g.buffer.Out() > 0; g.merge { // later
		return
	}
	g.mergeAt = now.Add(prefetch.CloseWait) // the lanes stay listed until the broker confirms
	for _, l := range g.redundantLanes() {
		l.state.Leave(g.mergeAt)
	}
}

// run reads the lane until it fails, is abandoned, or has been left.
func (l *consumeLane) run() {
	ctx, cancel := context.WithCancel(l.g.ctx)
	stop := context.AfterFunc(ctx, l.reset)
	defer l.target.OnMove(func(shard uint32) {
		if err := routing.LeaderChanged(); !l.g.shardEnded(l, shard, err) {
			l.fail(err)
			cancel()
		}
	})()
	var writer sync.WaitGroup
	writer.Go(func() {
		defer cancel()
		l.write(ctx)
	})
	err := l.read()
	cancel()
	stop()
	l.reset()
	writer.Wait()
	select {
	case <-l.down:
		err = l.err
	default:
	}
	l.g.lost(l, l.classify(err))
}

// reset ends the lane. That can discard a Leave frame that the broker has not read, so a deliberate
// end has its own code, for which the broker counts no attempts.
func (l *consumeLane) reset() {
	why := code.Cancelled
	l.g.mu.Lock()
	if l.state.Leaving() || len(l.state.Shards()) == 0 || l.g.ctx.Err() != nil {
		why = code.ShuttingDown
	}
	l.g.mu.Unlock()
	l.lane.Reset(why)
}

// fail abandons the lane.
func (l *consumeLane) fail(err *Error) {
	l.once.Do(func() {
		l.err = err
		close(l.down)
	})
}

// lost cleans up after a lane has ended. err is nil if it was left cleanly.
func (g *Consumer) lost(l *consumeLane, err *Error) {
	g.mu.Lock()
	delete(g.lanes, l)
	at := time.Now()
	if l.useful {
		g.wait.Reset()
	}
	if err != nil && !l.state.Leaving() {
		at = at.Add(max(g.wait.Next(), err.RetryAfter))
	}
	for _, s := range l.state.Shards() {
		g.shards[s.ID()].joinAt = at
	}
	l.state.Lost(g.handledClaims())
	wait.Signal(g.rest)
	final := err != nil && g.final(err)
	if final {
		g.fail(err) // before any shard rejoins
	}
	g.mu.Unlock()
	defer wait.Signal(g.kick) // report the loss before starting to rejoin
	if err != nil && g.ctx.Err() == nil {
		g.c.cfg.logger.Debug("a consume lane was lost", "queue", g.q.name, "group", g.group, "error", err)
		g.status(Status{Err: err})
	}
	if final {
		g.end(err)
	}
}

// shardEnded removes a shard that the lane's broker no longer serves, and reports whether others
// remain.
func (g *Consumer) shardEnded(l *consumeLane, shard uint32, err *Error) (left bool) {
	g.mu.Lock()
	served := l.state.Serves(shard)
	if served {
		s := g.shards[shard]
		s.joinAt = time.Now().Add(s.pauseAfter(err))
		s.damaged = err.Code == code.Quarantined
		l.state.ShardEnded(shard, g.handledClaims())
	}
	left = len(l.state.Shards()) > 0
	// Damage ends the consumer only when no shard is left to consume from.
	final := g.final(err) || !slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return !s.damaged })
	if final {
		g.fail(err)
	}
	g.mu.Unlock()
	defer wait.Signal(g.kick) // report the loss before starting to rejoin
	if served {
		g.status(Status{Err: err})
	}
	if final {
		g.end(err)
	}
	return left
}
