// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// subscribeLeg receives those shards of a subscription that have the same leader. A subscription
// starts with one leg, which splits whenever it finds its shards on different brokers. One
// goroutine owns a leg and the receiving side of its shards.
type subscribeLeg struct {
	*Subscription
	shards   []*shardState // sorted by id
	arena    []byte        // backs small deliveries
	strikes  int           // consecutive fatal errors without progress
	struckAt uint64

	stopHoles context.CancelFunc // ends the requests of the last learnHoles; nil before the first
}

// subscribeStream is a leg's current lane.
type subscribeStream struct {
	*leaderLane
	credit  *laneCredit // nil unless the subscription is durable
	useful  bool        // a frame has arrived
	missing int         // consecutive commits that found no cursor; guarded by commits.mu
}

// legCounts combines the states of a subscription's legs.
type legCounts struct {
	mu                                sync.Mutex // also serializes OnStatus calls
	running, unfinished, disconnected int
}

func findShard(shards []*shardState, id uint32) *shardState {
	i, ok := slices.BinarySearchFunc(shards, id, func(s *shardState, id uint32) int { return cmp.Compare(s.id, id) })
	if !ok {
		return nil
	}
	return shards[i]
}

func (s *subscribeLeg) shard(id uint32) *shardState { return findShard(s.shards, id) }

// connect subscribes to every shard and returns the legs with their streams.
func (s *Subscription) connect(ctx context.Context, info *wire.LogInfo) (legs []*subscribeLeg, streams []*subscribeStream, _ *Error) {
	open := func(shards []*shardState) *Error {
		if len(shards) > 0 {
			legs = append(legs, &subscribeLeg{Subscription: s, shards: shards})
		}
		for len(streams) < len(legs) {
			st, err := legs[len(streams)].establish(ctx, true, func(l *subscribeLeg) { legs = append(legs, l) })
			if err != nil {
				return err
			}
			streams = append(streams, st)
		}
		return nil
	}
	first, later := s.openingOrder(info)
	err := open(first)
	if err == nil && len(later) > 0 {
		err = s.startAdded(ctx, later)
	}
	if err == nil {
		err = open(later)
	}
	if err != nil {
		closeStreams(streams)
		return nil, nil, err
	}
	s.legs.running, s.legs.unfinished = len(legs), len(legs)
	return legs, streams, nil
}

func closeStreams(streams []*subscribeStream) {
	for _, st := range streams {
		st.close()
	}
}

// spawn starts a leg that was split off while reconnecting.
func (s *Subscription) spawn(leg *subscribeLeg) {
	s.legs.mu.Lock()
	defer s.legs.mu.Unlock()
	s.spawnLocked(leg)
}

// spawnLocked is spawn with legs.mu held.
func (s *Subscription) spawnLocked(leg *subscribeLeg) {
	s.legs.running++
	s.legs.unfinished++
	s.legs.disconnected++
	s.wg.Go(func() { leg.run(nil) })
}

// endReading tells the reader that no more records will arrive. The first call counts.
func (s *Subscription) endReading(err *Error) {
	s.ending.Do(func() {
		s.err = err
		close(s.over)
	})
}

// dropUnread makes the reader's next read fail with err, before any buffered record. After a takeover, those
// records are the new holder's.
func (s *Subscription) dropUnread(err *Error) {
	s.turn.Lock()
	s.broken = cmp.Or(s.broken, err)
	s.turn.Unlock()
	s.inbox.discard()
}

// failure returns the error that has ended the subscription, if any. s.over must be closed. A takeover may
// follow the end that UntilMark has requested, so s.err alone does not tell.
func (s *Subscription) failure() *Error {
	s.turn.Lock()
	defer s.turn.Unlock()
	return cmp.Or(s.err, s.broken)
}

// report passes a leg's status to the application. Delta is the change in the number of
// disconnected legs. The subscription counts as connected when all legs are.
func (s *Subscription) report(delta int, st Status) {
	s.legs.mu.Lock()
	defer s.legs.mu.Unlock()
	s.legs.disconnected += delta
	if s.cfg.onStatus != nil && (!st.Connected || s.legs.disconnected == 0) {
		s.callbacks.notify(func() { s.cfg.onStatus(st) })
	}
}

// run drives the leg until it ends. An error in one leg ends the whole subscription.
func (s *subscribeLeg) run(st *subscribeStream) {
	err := s.receiveAndResume(st, sync.OnceFunc(func() {
		s.legs.mu.Lock()
		defer s.legs.mu.Unlock()
		if s.legs.unfinished--; s.legs.unfinished == 0 {
			s.endReading(nil)
		}
	}))
	if err != nil {
		if s.ctx.Err() != nil {
			err = errClosed("the subscription")
		}
		if err.Code == code.TakenOver {
			s.dropUnread(err)
		}
		s.endReading(err)
		s.stopReceiving()
	}
	s.legs.mu.Lock()
	defer s.legs.mu.Unlock()
	if s.legs.running--; s.legs.running == 0 {
		close(s.gone)
	}
}

// receiveAndResume reads st, which may be nil, and the streams that replace it. It calls finish
// once all shards have reached the end requested by UntilMark.
func (s *subscribeLeg) receiveAndResume(st *subscribeStream, finish func()) *Error {
	retry := s.c.backoff()
	for {
		if st == nil {
			if s.finished() && s.cfg.durable == "" {
				s.report(-1, Status{Connected: true})
				finish()
				return nil
			}
			var err *Error
			if st, err = s.establish(s.receiving, false, s.spawn); err != nil {
				return err
			}
			s.use(st)
			s.report(-1, Status{Connected: true})
		}
		err := s.receive(st, s.finished)
		if s.finished() {
			finish()
			if s.cfg.durable == "" {
				st.close()
				return nil
			}
			err = s.receive(st, func() bool { return false }) // responses to the reader's commits
		}
		s.use(nil)
		st.close()
		if s.finished() && errors.Is(err, code.TakenOver) {
			return code.From(err)
		}
		// A finished stream may end without a reason after its cursor was taken over. Reopening it would take
		// the cursor back, so do that only if the broker is gone or the client has left its path.
		pathEnded := st.conn.Err() != nil || st.conn.Evicted(link.Subscribing)
		if s.finished() && !st.target.Moved() && (!s.c.router.Clustered() || !pathEnded) {
			s.abandonCommits()
			return nil
		}
		e := st.classify(err)
		if s.receiving.Err() != nil {
			return e
		}
		s.report(1, Status{Err: e})
		if end := s.settle(e); end != nil {
			return end
		}
		retry.Cap = s.c.retryCap
		if errors.Is(e, ErrInterrupted) { // a new leader ends the pause, so it may be long
			retry.Cap = interruptedCap
		}
		if st.useful {
			retry.Reset()
		} else {
			st.target.Pause(s.receiving, retry.Next())
		}
		st = nil
	}
}

// finished reports whether every shard has reached the end requested by UntilMark.
func (s *subscribeLeg) finished() bool {
	return !slices.ContainsFunc(s.shards, func(sh *shardState) bool { return !sh.over })
}

// establish subscribes at each shard's current position, retrying until ctx ends or an error is
// final. Shards that turn out to have another leader are passed to split.
func (s *subscribeLeg) establish(ctx context.Context, first bool, split func(*subscribeLeg)) (*subscribeStream, *Error) {
	retry := s.c.backoff()
	start := time.Now()
	var last *Error
	var change leaderChange
	var aside []*shardState // unavailable shards that the attempts leave out
	for attempt := 1; ; attempt++ {
		st, err := s.attempt(ctx, s.route(ctx, split))
		if err == nil {
			if len(aside) > 0 {
				split(&subscribeLeg{Subscription: s.Subscription, shards: aside})
			}
			return st, nil
		}
		e := code.From(err)
		if ctx.Err() != nil {
			e = cmp.Or(last, e) // the cause is more useful than the timeout
			e = code.New(e.Code, "subscribe %s: %s (gave up: %w)", s.name, e.Message, ctx.Err())
			return nil, s.explain(e.WithClass(Refused))
		}
		last = e
		if !first {
			s.report(0, Status{Err: e, Attempt: attempt})
		} else if stillAtLimit(e, start) {
			return nil, e
		}
		if end := s.settle(e); end != nil {
			return nil, end
		}
		if !first && s.c.router.Clustered() && time.Since(start) > leaderChangeTime {
			aside = s.setAside(aside, e)
		}
		wait.Sleep(ctx, change.pause(s.c, e, max(retry.Next(), e.RetryAfter)))
	}
}

// setAside moves the shard that e reports as unavailable from the leg to aside, so that the others can
// resume without it. If there is no such shard or no other, it returns all shards to the leg.
func (s *subscribeLeg) setAside(aside []*shardState, e *Error) []*shardState {
	byID := func(a, b *shardState) int { return cmp.Compare(a.id, b.id) }
	down := s.concerned(&e.Details)
	rest := slices.DeleteFunc(slices.Clone(s.shards), func(sh *shardState) bool { return sh == down })
	wanted := slices.ContainsFunc(rest, func(sh *shardState) bool { return !sh.over || s.cfg.durable != "" })
	if down == nil || !shardDown(e) || !wanted {
		s.shards = slices.SortedFunc(slices.Values(slices.Concat(s.shards, aside)), byID)
		return nil
	}
	s.shards = rest
	return slices.SortedFunc(slices.Values(append(aside, down)), byID)
}

// route narrows the leg to the shards of one leader and returns that leader.
func (s *subscribeLeg) route(ctx context.Context, split func(*subscribeLeg)) *routing.Target {
	var ids []uint32
	for _, sh := range s.shards {
		if !sh.over || s.cfg.durable != "" {
			ids = append(ids, sh.id)
		}
	}
	target, others := s.c.router.Resolve(ctx, s.log, ids...)
	if s.cfg.durable != "" && s.holder.Load() == nil && target.Shards[0] != ids[0] {
		// Every opener of a name starts with the lowest shard, which decides their order.
		target, _ = s.c.router.Resolve(ctx, s.log, ids[0])
		others = ids[1:]
	}
	if len(others) > 0 {
		split(&subscribeLeg{Subscription: s.Subscription, shards: s.pick(others)})
		s.shards = s.pick(target.Shards)
	}
	return target
}

func (s *subscribeLeg) pick(ids []uint32) []*shardState {
	shards := make([]*shardState, len(ids))
	for i, id := range ids {
		shards[i] = s.shard(id)
	}
	return shards
}

// attempt subscribes once. It has its own timeout so that a hung shard is reported to OnStatus.
func (s *subscribeLeg) attempt(ctx context.Context, target *routing.Target) (*subscribeStream, error) {
	limited, cancel := context.WithTimeout(ctx, s.c.cfg.subscribeTimeout)
	defer cancel()
	leader, err := openLeaderLane(limited, target, link.Subscribing)
	st := &subscribeStream{leaderLane: leader}
	if err == nil {
		err = leader.handshake(limited, func() error { return s.subscribe(st) })
	}
	if err == nil {
		s.learnHoles(limited)
		return st, nil
	}
	if e := code.From(err); e.Class != Fatal && limited.Err() != nil && ctx.Err() == nil {
		return nil, ended(limited, Refused, "%s", e.Message)
	}
	return nil, err
}
