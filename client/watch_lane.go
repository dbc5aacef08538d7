// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/fold"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/match"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// watchLane holds all watches of one log. Its legs receive each change once, and it dispatches them
// to the matching watches. It waits for readers only in relieve; a watch that overflows catches up
// from the log.
type watchLane struct {
	c      *Client
	log    batch.LogID
	clocks shardClocks

	callbacks callbacks // those of all its watches

	ctx    context.Context //nolint:containedctx // ends with the last watch
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// reading is held by the leg that is processing a frame, also while relieve releases mu.
	reading chan struct{}
	// waited counts the watches that the lane is pausing for. eased signals that it has reached
	// zero.
	waited atomic.Int64
	eased  chan struct{}
	// eases counts their readers' reads. credit is how long the lane may pause for a minority of
	// its watches.
	eases    atomic.Int64
	credit   time.Duration
	creditAt time.Time

	mu      sync.Mutex
	users   int // watches that have joined and not left
	watches map[*Watch]struct{}
	index   match.Index[*Watch]
	ids     map[uint64]watchRef
	lastID  uint64
	at      map[uint32]fold.Start // position of each shard's live changes
	legs    []*watchLeg           // by shard

	// Scratch space, guarded by reading.
	touched  []*Watch
	crowded  []*Watch
	deferred []func() // calls to make once mu is released
	records  batch.Reader
	sliced   batch.SliceReader
}

// watchRef is a watch of one shard.
type watchRef struct {
	w       *Watch
	ordinal int
}

// joinWatchLane adds a watch to its log's lane, creating the lane if necessary.
func (c *Client) joinWatchLane(w *Watch) *Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errClosed("the client")
	}
	log := w.r.info.Log
	l := c.watchLanes[log]
	if l == nil {
		l = &watchLane{
			c: c, log: log, reading: make(chan struct{}, 1), watches: map[*Watch]struct{}{}, ids: map[uint64]watchRef{},
			at: map[uint32]fold.Start{}, eased: make(chan struct{}, 1), callbacks: callbacks{client: &c.callbacks},
		}
		l.ctx, l.cancel = context.WithCancel(c.ctx)
		c.watchLanes[log] = l
		l.legs = make([]*watchLeg, len(w.r.lanes))
		l.mu.Lock()
		l.startLeg(w.r.shardsOf(&wire.Filter{}))
		l.mu.Unlock()
	}
	l.users++
	w.lane = l
	l.mu.Lock()
	l.watches[w] = struct{}{}
	l.index.Add(w.cfg.filter, w)
	l.ask(w)
	l.mu.Unlock()
	return nil
}

// leaveWatchLane removes a watch from its lane, and stops the lane if it was the last. It reports
// whether it has stopped the lane. It does not wait, so the lane's goroutines may call it. It is idempotent.
func (c *Client) leaveWatchLane(w *Watch) (stopped bool) {
	l := w.lane
	l.mu.Lock()
	if _, member := l.watches[w]; !member {
		l.mu.Unlock()
		return false
	}
	delete(l.watches, w)
	l.index.Remove(w.cfg.filter, w)
	l.quit(w)
	l.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	l.users--
	if l.users > 0 {
		return false
	}
	l.cancel()
	if !c.closed { // otherwise Close finds the lane in the map
		delete(c.watchLanes, l.log)
		c.background.Go(l.wg.Wait)
	}
	return true
}

// report passes a status to the application, unless it has closed the watch. A watch that has ended
// reports only that error.
func (w *Watch) report(st Status) {
	w.mu.Lock()
	stale := w.err != nil && !errors.Is(st.Err, w.err)
	closed := w.closed
	w.mu.Unlock()
	if !closed && !stale {
		w.lane.callbacks.notify(func() { w.cfg.onStatus(st) })
	}
}

// ask makes the legs request any shards that the watch is missing. The caller holds l.mu.
func (l *watchLane) ask(w *Watch) {
	for _, s := range w.shards {
		if leg := l.legs[s]; !leg.queued[w] {
			leg.queued[w] = true
			leg.dirty = append(leg.dirty, w)
			wait.Signal(leg.kick)
		}
	}
}

// askLater is ask after a pause. The caller holds mu.
func (l *watchLeg) askLater(w *Watch, after time.Duration) {
	if len(l.retries) == 0 {
		l.retryAt = time.Now().Add(max(l.wait.Next(), after))
	}
	l.retries = append(l.retries, w)
	wait.Signal(l.kick)
}

// quit unregisters the watch from all its shards. The caller holds mu.
func (l *watchLane) quit(w *Watch) {
	for i := range w.ids {
		l.quitShard(w, i)
	}
}

func (l *watchLane) quitShard(w *Watch, ordinal int) {
	id := w.ids[ordinal]
	if id == 0 {
		return
	}
	w.ids[ordinal] = 0
	delete(l.ids, id)
	leg := l.legs[w.shards[ordinal]]
	leg.unwatch = append(leg.unwatch, id)
	wait.Signal(leg.kick)
}

// applyOutcome performs the action that a watch's fold has requested. The caller holds mu.
func (l *watchLane) applyOutcome(w *Watch, ordinal int, o fold.Outcome) {
	switch o {
	case fold.FellBehind:
		l.quitShard(w, ordinal)
	case fold.MustReset:
		l.quit(w)
		w.mu.Lock()
		w.fold.Reset()
		w.reset, w.listing, w.list = true, true, nil
		w.mu.Unlock()
		l.ask(w)
	case fold.GoOn:
	}
}

// catchUp requests the changes that overflowed the watch's buffer.
func (l *watchLane) catchUp(w *Watch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fold.CatchUp(func(int) { l.ask(w) })
}

// touch marks a watch to be woken after the current frame. The caller holds mu.
func (l *watchLane) touch(w *Watch) {
	if !w.touched {
		w.touched = true
		l.touched = append(l.touched, w)
	}
}

// wake wakes the readers of the touched watches. The caller holds mu.
func (l *watchLane) wake() {
	for i, w := range l.touched {
		w.touched = false
		wait.Signal(w.ready)
		l.touched[i] = nil
	}
	l.touched = l.touched[:0]
}

// outgoing limits the bytes of one write.
const outgoing = 64 << 10

// next appends the frames to send now, and returns when to call it again.
func (l *watchLeg) next(buf []byte) (out []byte, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.retries) > 0 && !time.Now().Before(l.retryAt) {
		for _, w := range l.retries {
			l.ask(w)
		}
		l.retries = nil
	}
	for ; len(l.unwatch) > 0 && len(buf) < outgoing; l.unwatch = l.unwatch[1:] {
		buf = wire.AppendFrame(buf, l.unwatch[0], &wire.Unwatch{ID: l.unwatch[0]})
	}
	for ; len(l.dirty) > 0 && len(buf) < outgoing; l.dirty = l.dirty[1:] {
		w := l.dirty[0]
		delete(l.queued, w)
		if _, here := l.watches[w]; here {
			buf = l.askFor(buf, w)
		}
	}
	if len(l.retries) > 0 {
		at = l.retryAt
	}
	return buf, at
}

// askFor appends a Watch for each shard that needs one. The caller holds mu.
func (l *watchLeg) askFor(buf []byte, w *Watch) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return buf
	}
	for i, s := range w.shards {
		if l.legs[s] != l || w.fold.State(i) != fold.Idle {
			continue
		}
		l.lastID++
		ask := &wire.Watch{Log: l.log, Shard: s, ID: l.lastID, Filter: w.cfg.filter}
		if at, ok := w.fold.Ask(i); ok {
			ask.Start, ask.Offset, ask.Generation = wire.WatchOffset, at.Offset, at.Generation
		}
		w.ids[i] = l.lastID
		l.ids[l.lastID] = watchRef{w, i}
		buf = wire.AppendFrame(buf, l.lastID, ask)
	}
	return buf
}

// ended handles the broker's ending or refusing a watch on one shard. The caller holds mu.
func (l *watchLeg) ended(id uint64, err *Error) {
	ref, ok := l.ids[id]
	if !ok {
		return // already unregistered
	}
	delete(l.ids, id)
	ref.w.ids[ref.ordinal] = 0
	l.touch(ref.w)
	switch {
	case err.Code == code.Cut || err.Code == code.OutOfRange:
		l.applyOutcome(ref.w, ref.ordinal, fold.MustReset)
	case logGone(err): // the lane must not outlast its log, even if the watch is never closed
		l.failWatch(ref.w, err)
		l.deferred = append(l.deferred, func() { l.c.leaveWatchLane(ref.w) })
	case err.Class == Fatal && !connectionFault(err):
		l.failWatch(ref.w, err)
	default:
		w := ref.w
		w.mu.Lock()
		w.fold.Ended(ref.ordinal, l.at[w.shards[ref.ordinal]])
		w.trouble = err
		w.mu.Unlock()
		l.askLater(w, err.RetryAfter)
		if w.cfg.onStatus != nil && l.connected(w) {
			l.deferred = append(l.deferred, func() { w.report(Status{Err: err}) })
		}
		if w.lost == nil {
			w.lost = map[int]struct{}{}
		}
		w.lost[ref.ordinal] = struct{}{}
	}
}

// failWatch ends a watch and queues its OnStatus call. Nothing else tells a mirror's owner, who reads no
// error. The caller holds mu and reading.
func (l *watchLane) failWatch(w *Watch, err *Error) {
	if w.fail(err) {
		l.deferred = append(l.deferred, func() { w.report(Status{Err: err}) })
	}
}

// connectionFault reports whether a fatal error concerns the connection rather than the log.
func connectionFault(err *Error) bool {
	return err.Code == code.Protocol || err.Code == code.CorruptBatch || err.Code == code.Closed
}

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
			if strikes++; strikes >= maxStrikes || (!connectionFault(err) && err.Code != code.Unauthenticated) {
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
