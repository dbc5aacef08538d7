// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire/code"
)

// watchLeg carries a log's watches for the shards that have the same leader. Like a subscribeLeg,
// it splits when it finds its shards on different brokers.
type watchLeg struct {
	*watchLane
	kick chan struct{} // signals that there may be something to send

	// Owned by run.
	shards []uint32
	target *routing.Target
	leader *leaderLane // the lane that serve reads

	// Guarded by watchLane.mu.
	dirty   []*Watch        // watches that may have shards to request
	queued  map[*Watch]bool // the members of dirty
	unwatch []uint64
	retries []*Watch // become dirty at retryAt
	retryAt time.Time
	wait    backoff.Backoff
	up      bool
}

// startLeg assigns shards to a new leg. The caller holds l.mu.
func (l *watchLane) startLeg(shards []uint32) {
	leg := &watchLeg{
		watchLane: l, shards: shards, kick: make(chan struct{}, 1), queued: map[*Watch]bool{},
		wait: l.c.backoff(),
	}
	for _, s := range shards {
		l.legs[s] = leg
	}
	for w := range l.watches {
		l.ask(w)
	}
	l.wg.Go(leg.run)
}

// serves reports whether the watch covers one of the leg's shards. The caller holds l.mu.
func (l *watchLeg) serves(w *Watch) bool {
	return slices.ContainsFunc(w.shards, func(s uint32) bool { return l.legs[s] == l })
}

// connected reports whether all legs of the watch are up and no shard has ended it. The caller holds
// l.mu.
func (l *watchLane) connected(w *Watch) bool {
	return len(w.lost) == 0 && !slices.ContainsFunc(w.shards, func(s uint32) bool { return !l.legs[s].up })
}

// run keeps the leg connected until the log's last watch is closed.
func (l *watchLeg) run() {
	defer l.end(errClosed("the client"))
	wait := l.c.backoff()
	strikes := 0
	for attempt := 1; l.route(); attempt++ {
		useful, err := l.serve()
		if l.ctx.Err() != nil {
			return
		}
		if useful {
			strikes, attempt = 0, 0
			wait.Reset()
		}
		var statuses []func(Status)
		renewable := err.Code == code.Unauthenticated && l.c.renews()
		if err.Class == Fatal && !renewable {
			// A failing connection can cause some fatal errors, so those must repeat to count.
			if strikes++; strikes >= maxStrikes || !connectionFault(err) && err.Code != code.Unauthenticated {
				statuses = l.end(err)
			}
		}
		l.reading <- struct{}{} // serializes OnStatus calls
		for _, f := range append(statuses, l.lost(err)...) {
			f(Status{Err: err, Attempt: attempt})
		}
		<-l.reading
		l.target.Pause(l.ctx, max(wait.Next(), err.RetryAfter))
	}
}

// route narrows the leg to the shards of one leader and waits until a watch needs one of them. It
// returns false if the last watch was closed.
func (l *watchLeg) route() bool {
	for l.ctx.Err() == nil {
		target, others := l.c.router.Resolve(l.ctx, l.log, l.shards...)
		l.target, l.shards = target, target.Shards
		l.mu.Lock()
		if len(others) > 0 {
			l.startLeg(others)
		}
		needed := slices.ContainsFunc(l.dirty, l.serves)
		l.mu.Unlock()
		if needed {
			return true
		}
		select {
		case <-l.kick:
		case <-l.ctx.Done():
		}
	}
	return false
}

// serve opens a lane and reads it until it fails. Useful reports whether a frame arrived.
func (l *watchLeg) serve() (useful bool, _ *Error) {
	opening, opened := context.WithTimeout(l.ctx, l.c.cfg.subscribeTimeout)
	leader, err := openLeaderLane(opening, l.target, link.Watching)
	opened()
	if err != nil {
		return false, code.From(err)
	}
	l.leader = leader
	ctx, cancel := context.WithCancel(l.ctx)
	stop := context.AfterFunc(ctx, leader.close)
	var sender sync.WaitGroup
	sender.Go(func() {
		defer cancel() // a failed sender ends the reader
		l.send(ctx, leader.lane)
	})
	useful, err = l.read(leader.lane)
	stop()
	cancel()
	leader.close()
	sender.Wait()
	return useful, leader.classify(err)
}

// lost records where each watch must resume after the lane has failed. It returns the OnStatus
// functions to call.
func (l *watchLeg) lost(why *Error) (statuses []func(Status)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unwatch, l.retries = nil, nil
	for w := range l.watches {
		if !l.serves(w) {
			continue
		}
		w.mu.Lock()
		for i, s := range w.shards {
			if l.legs[s] == l {
				w.fold.Ended(i, l.at[s])
				delete(l.ids, w.ids[i])
				w.ids[i] = 0
			}
		}
		w.trouble = why
		running := w.err == nil
		w.mu.Unlock()
		l.ask(w)
		if running && w.cfg.onStatus != nil && l.up && len(w.lost) == 0 {
			statuses = append(statuses, w.report)
		}
	}
	l.up = false
	for _, s := range l.shards {
		delete(l.at, s)
	}
	return statuses
}

// end fails every watch that depends on the leg. It returns the OnStatus functions to call.
func (l *watchLeg) end(err *Error) (statuses []func(Status)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for w := range l.watches {
		if !l.serves(w) {
			continue
		}
		if w.fail(err) {
			statuses = append(statuses, w.report)
		}
	}
	return statuses
}
