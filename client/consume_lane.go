// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// Correlation ids of a consume lane. Settlements use ids below corrConsume, and extensions ids
	// above corrExtend.
	corrConsume uint64 = 1<<62 + iota
	corrLeave
	corrExtend
)

// notePause is the shortest interval between writes that only report started messages.
const notePause = time.Millisecond

// consumeLane connects a consumer to some of its shards. One goroutine reads it and one writes.
// There is one lane per broker, unless a shard had to be rejoined separately.
type consumeLane struct {
	*leaderLane
	g           *Consumer
	concurrency int
	prefetch    bool // the broker has [wire.FeaturePrefetch]
	tellsStarts bool // the broker has [wire.FeatureStarts]
	small       []byte
	arena       []byte

	down chan struct{} // closed once err is set
	once sync.Once
	err  *Error

	// Under Consumer.mu.
	shards   []*consumeShard
	limit    uint32 // the in-flight limit last sent to the broker
	begun    bool   // a started message has not been reported yet
	notedAt  time.Time
	useful   bool
	parted   bool // a shard has left, so unexpected responses are tolerated
	leaving  bool
	leaveBy  time.Time // when to leave even if settlements are pending
	leaveOut bool      // Leave is written
	extends  uint64
	asked    map[uint64][]*extension
	starts   laneStarts
	transit  transit
	bytes    laneBytes

	wake  chan struct{} // capacity 1
	awake bool          // the writer has been woken and has not looked yet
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
		about, one = uint64(shards[0].id), true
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
		case uint64(s.id) == about:
			s.joinAt, s.damaged = at.Add(s.wait.Next()), e.Code == code.Quarantined
		}
	}
	return nil, shards, e
}

// endIfAllDamaged ends a running consumer if a join was refused as quarantined and no shard is left
// to consume from.
func (g *Consumer) endIfAllDamaged(err *Error) {
	g.mu.Lock()
	started := slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return !s.joined.IsZero() })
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
	l := &consumeLane{
		leaderLane: leader, g: g, shards: shards, down: make(chan struct{}), wake: make(chan struct{}, 1),
		asked: map[uint64][]*extension{}, prefetch: leader.conn.Hello.Features.Has(wire.FeaturePrefetch),
		tellsStarts: leader.conn.Hello.Features.Has(wire.FeatureStarts),
	}
	if err := leader.handshake(ctx, func() (err error) {
		responded, err = l.consume()
		return err
	}); err != nil {
		return nil, responded, err
	}
	return l, true, nil
}

// consume sends the first frame of the lane and reads the response. The lane joins without credit,
// which its writer grants later. Otherwise an abandoned join would look like a consumer that crashed
// on its first messages.
func (l *consumeLane) consume() (responded bool, _ error) {
	g := l.g
	req := &wire.Consume{Log: g.log, Group: g.group, Consumer: g.cfg.name}
	for _, s := range l.shards {
		req.Shards = append(req.Shards, s.id)
	}
	g.mu.Lock()
	l.concurrency = g.concurrency
	req.Concurrency = uint32(l.concurrency)
	g.mu.Unlock()
	if err := l.lane.SendFrame(corrConsume, req); err != nil {
		return false, unavailable("consume", err)
	}
	h, body, err := frames.Read(l.lane, nil)
	switch {
	case err != nil:
		return false, unavailable("consume", err)
	case h.Type == wire.TypeError:
		return true, frames.Error(body)
	case h.Type != wire.TypeConsumed:
		return false, frames.Unexpected(h, "consume")
	}
	var ok wire.Consumed
	if err := wire.ParseFrame(h, &ok, body); err != nil {
		return false, err
	}
	return false, l.place(&ok)
}

func (l *consumeLane) place(ok *wire.Consumed) error {
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	wait := time.Duration(ok.AckWaitUs) * time.Microsecond
	if wait <= 0 {
		return code.New(code.Protocol, "consume: invalid ack wait of %d µs", ok.AckWaitUs)
	}
	if err := l.g.checkSameGroup(ok); err != nil {
		return err
	}
	for _, s := range l.shards {
		i := slices.IndexFunc(ok.Shards, func(c wire.Consuming) bool { return c.Shard == s.id })
		if i < 0 {
			return code.New(code.Protocol, "consume: the response omits shard %d", s.id)
		}
		s.claims = settle.Claims{Shard: s.id, Group: ok.GroupID, Resets: ok.Shards[i].Resets, Generation: ok.Shards[i].Generation}
		s.begun, s.told, s.ackWait = 0, 0, wait
		s.arrived = 0
		s.clock = shardClock{} // another leader's time may be behind
		s.fork = 0
		if at := slices.IndexFunc(ok.Forks, func(f wire.ShardFork) bool { return f.Shard == s.id }); at >= 0 {
			s.fork = ok.Forks[at].Generation
		}
	}
	l.transit.receiptAt = time.Now()
	l.g.updateAckWait()
	return nil
}

// adopt starts a lane that has joined.
func (g *Consumer) adopt(l *consumeLane) {
	g.mu.Lock()
	g.lanes[l] = struct{}{}
	for _, s := range l.shards {
		s.lane, s.joining, s.joined = l, false, time.Now()
		g.book.Up(s.id)
	}
	if g.closing || g.concurrency > l.concurrency && g.out == 0 {
		l.leave(time.Now().Add(closeWait))
	}
	g.merge, g.mergeAt = false, time.Now().Add(g.cfg.mergeAfter)
	g.wakeWriters()
	g.mu.Unlock()
	wait.Signal(g.rest)
	g.wg.Go(l.run)
}

// mergeLanes leaves lanes that lead to the same broker once no message is in progress. Their shards
// then rejoin on one lane and share its in-flight limit.
func (g *Consumer) mergeLanes(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.redundantLanes()) == 0 || g.draining || now.Before(g.mergeAt) {
		return
	}
	if g.merge = g.out > 0; g.merge { // later
		return
	}
	g.mergeAt = now.Add(closeWait) // the lanes stay listed until the broker confirms
	for _, l := range g.redundantLanes() {
		l.leave(g.mergeAt)
	}
}

// shareOf returns the part of MaxInFlight for a lane with the given shards. The caller holds g.mu.
func (g *Consumer) shareOf(shards []*consumeShard) uint32 {
	if g.c.router.Clustered() {
		// Shares are fixed, because the first broker to be joined would otherwise use up the limit.
		share, n := 0, len(g.shards)
		for _, s := range shards {
			share += (g.cfg.maxInFlight + n - 1 - int(s.id)) / n
		}
		// One broker alone must be able to keep every worker busy. sweep releases any surplus.
		return uint32(max(share, min(g.concurrency, g.cfg.maxInFlight)))
	}
	all := 0
	for l := range g.lanes {
		all += len(l.shards)
	}
	return uint32(max(g.cfg.maxInFlight*len(shards)/max(all, 1), 1))
}

// limitNow returns the number of messages that the broker may have in flight on the lane. The
// caller holds mu.
func (l *consumeLane) limitNow() uint32 {
	g := l.g
	paused := g.draining || g.buffer.full || g.buffer.unread || g.isolation.suspect != nil
	if l.leaving || paused && !slices.ContainsFunc(l.shards, (*consumeShard).expectsRedelivery) {
		return 0
	}
	for _, s := range l.shards {
		if g.book.Behind(s.id) {
			return 0
		}
	}
	return g.shareOf(l.shards)
}

// expectsRedelivery reports whether handlers are waiting to adopt new claims, for which even a
// paused consumer must grant credit. The caller holds mu.
func (s *consumeShard) expectsRedelivery() bool {
	return len(s.kept) > 0 && time.Since(s.joined) < keptGrace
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
	if l.leaving || len(l.shards) == 0 || l.g.ctx.Err() != nil {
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

// begin schedules a Flow, which reports the started messages. The caller holds mu.
func (l *consumeLane) begin() {
	if !l.begun {
		l.begun = true
		l.wakeWriter()
	}
}

// settled wakes the writer if a settlement can be sent. The caller holds mu.
func (l *consumeLane) settled() {
	if !l.awake {
		l.wakeWriter()
	}
}

// wakeWriter wakes the writer. The caller holds mu.
func (l *consumeLane) wakeWriter() {
	if !l.awake {
		l.awake = true
		wait.Signal(l.wake)
	}
}

// wakeWriters wakes every writer to update its in-flight limit. The caller holds mu.
func (g *Consumer) wakeWriters() {
	g.wakeIsolation()
	for l := range g.lanes {
		l.wakeWriter()
	}
}

// leave ends the lane cleanly, releasing its messages, once pending settlements are confirmed or
// refused, or until has passed. The caller holds mu.
func (l *consumeLane) leave(until time.Time) {
	if !l.leaving || until.Before(l.leaveBy) {
		l.leaving, l.leaveBy = true, until
		l.g.buffer.drop(func(d *delivery) bool { return d.lane == l })
		l.wakeWriter()
	}
}

// lost cleans up after a lane has ended. err is nil if it was left cleanly.
func (g *Consumer) lost(l *consumeLane, err *Error) {
	g.mu.Lock()
	delete(g.lanes, l)
	at := time.Now()
	if l.useful {
		g.wait.Reset()
	}
	if err != nil && !l.leaving {
		at = at.Add(max(g.wait.Next(), err.RetryAfter))
	}
	for _, s := range l.shards {
		g.detach(s, at)
		g.book.Lost(s.id)
	}
	for _, asked := range l.asked {
		for _, x := range asked {
			if g.err != nil {
				x.done(g.err)
			} else {
				x.shard.extensions = append(x.shard.extensions, x)
			}
		}
	}
	for _, s := range l.shards {
		s.holdExtensions()
	}
	l.shards, l.asked, l.starts = nil, nil, laneStarts{}
	g.wakeWriters()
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

// detach detaches a shard from its lane and discards its prefetched messages, which the broker
// redelivers. The caller holds mu.
func (g *Consumer) detach(s *consumeShard, at time.Time) {
	s.lane, s.joinAt = nil, at
	g.keep(s)
	g.buffer.drop(func(d *delivery) bool { return d.shard == s })
}

// shardEnded removes a shard that the lane's broker no longer serves, and reports whether others
// remain.
func (g *Consumer) shardEnded(l *consumeLane, shard uint32, err *Error) (left bool) {
	g.mu.Lock()
	i := slices.IndexFunc(l.shards, func(s *consumeShard) bool { return s.id == shard })
	if i >= 0 {
		s := l.shards[i]
		l.shards = slices.Delete(slices.Clone(l.shards), i, i+1)
		g.detach(s, time.Now().Add(s.pauseAfter(err)))
		g.book.Down(s.id)
		l.parted, s.damaged = true, err.Code == code.Quarantined
		for corr, asked := range l.asked {
			if asked[0].shard == s {
				delete(l.asked, corr)
				s.extensions = append(s.extensions, asked...)
			}
		}
		s.holdExtensions()
		g.wakeWriters()
	}
	left = len(l.shards) > 0
	// Damage ends the consumer only when no shard is left to consume from.
	final := g.final(err) || !slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return !s.damaged })
	if final {
		g.fail(err)
	}
	g.mu.Unlock()
	defer wait.Signal(g.kick) // report the loss before starting to rejoin
	if i >= 0 {
		g.status(Status{Err: err})
	}
	if final {
		g.end(err)
	}
	return left
}
