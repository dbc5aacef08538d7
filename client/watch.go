// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"iter"
	"sync"
	"time"

	"margay.dev/client/internal/fold"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// ChangeKind is the type of a [Change].
type ChangeKind uint8

// The kinds of change.
const (
	// Put: the key has a new value.
	Put = ChangeKind(fold.Put)
	// Deleted: the key was deleted.
	Deleted = ChangeKind(fold.Deleted)
	// Expired: the time to live of the key's value ended.
	Expired = ChangeKind(fold.Expired)
	// SnapshotComplete: all existing values have been delivered, and live changes follow. It has no
	// key.
	SnapshotComplete ChangeKind = 4
	// Reset: changes were missed because the watch's position is no longer in the log. Discard all
	// keys; a new snapshot and SnapshotComplete follow. It has no key.
	Reset ChangeKind = 5
)

// String returns the name of the kind.
func (k ChangeKind) String() string {
	switch k {
	case Put:
		return "put"
	case Deleted:
		return "deleted"
	case Expired:
		return "expired"
	case SnapshotComplete:
		return "snapshot complete"
	case Reset:
		return "reset"
	}
	return "unknown"
}

// Change is an event delivered by a [Watch].
type Change struct {
	Kind ChangeKind
	// Entry holds the new value for Put. For Deleted and Expired it holds the key and the change's
	// version and time.
	Entry Entry
	// Skipped is the number of earlier changes to the key that [Conflate] dropped.
	Skipped int
}

// Watch delivers the changes to a cache's keys. Each key's changes arrive in order and exactly
// once, across lost connections, restarts and failovers.
type Watch struct {
	k      *Cache
	r      *route
	lane   *watchLane
	cfg    watchConfig
	shards []uint32 // by ordinal
	// ready signals that there may be a change to read. turn admits one reader at a time.
	ready, turn chan struct{}

	// Guarded by lane.mu.
	ids     []uint64 // the broker's watch ids, by ordinal; 0 for none
	touched bool
	lost    map[int]struct{} // the ordinals whose shard has ended or refused the watch

	// Lock lane.mu before mu.
	mu      sync.Mutex
	fold    *fold.Watch
	reset   bool // a Reset is pending
	listing bool // a snapshot is pending or being read from list
	list    *lister
	started bool // every shard has accepted the watch once
	closed  bool
	err     *Error // why the watch ended
	trouble *Error // the last retryable error
	// crowded is set while the lane pauses for this reader. slow is set if that did not help, and
	// prevents further pauses until the reader catches up.
	crowded, slow bool
}

// Watch watches the selected keys, or all keys. By default it delivers every change made after it
// returns. ctx bounds only the set-up; the watch runs until [Watch.Close] or a fatal error.
//
//	w, err := flags.Watch(ctx, client.Prefix("user/"), client.WithSnapshot())
//	defer w.Close()
//	for ch, err := range w.Changes(ctx) {
//		if err != nil { return err }
//		switch ch.Kind {
//		case client.Put:
//			cache[ch.Entry.Key] = ch.Entry.Value
//		case client.Deleted, client.Expired:
//			delete(cache, ch.Entry.Key)
//		case client.Reset:
//			clear(cache)
//		}
//	}
//
// The watches of a cache share their connections, so each change crosses the network once. To keep
// a local copy, use [Cache.Mirror].
func (k *Cache) Watch(ctx context.Context, opts ...WatchOption) (*Watch, error) {
	return byName(ctx, k.pub, func() (*Watch, error) { return k.watch(ctx, opts) })
}

func (k *Cache) watch(ctx context.Context, opts []WatchOption) (*Watch, error) {
	cfg := watchConfig{buffer: DefaultWatchBuffer}
	for _, o := range opts {
		o.applyWatch(&cfg)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	r, err := k.resolve(ctx)
	if err != nil {
		return nil, err
	}
	w := &Watch{
		k: k, r: r, cfg: cfg, shards: cfg.shards(r), ready: make(chan struct{}, 1), turn: make(chan struct{}, 1), listing: cfg.snapshot,
	}
	starts, err := cfg.check("watch "+k.name, r, w.shards)
	if err != nil {
		return nil, err
	}
	if err := w.checkNoStrays(ctx); err != nil {
		k.gone(r, err)
		return nil, err
	}
	w.fold = fold.New(cfg.buffer, cfg.conflate, len(w.shards), starts)
	w.ids = make([]uint64, len(w.shards))
	if err := k.c.joinWatchLane(w); err != nil {
		return nil, err
	}
	if err := w.begun(ctx); err != nil {
		w.Close()
		k.gone(r, err)
		return nil, err
	}
	return w, nil
}

// begun waits until every shard is watched.
func (w *Watch) begun(ctx context.Context) *Error {
	start := time.Now()
	for {
		w.mu.Lock()
		err, trouble, waits := w.err, w.trouble, false
		for i := range w.shards {
			s := w.fold.State(i)
			waits = waits || s == fold.Idle || s == fold.Asked
		}
		w.started = err == nil && !waits
		w.mu.Unlock()
		switch {
		case err != nil || !waits:
			return err
		case trouble != nil && stillAtLimit(trouble, start):
			return trouble
		case ctx.Err() != nil && trouble != nil:
			err = code.New(trouble.Code, "watch %s: %s (gave up: %w)", w.k.name, trouble.Message, ctx.Err())
			return w.explain(err.WithClass(Refused))
		case ctx.Err() != nil:
			return w.explain(ended(ctx, Refused, "watch %s", w.k.name))
		}
		select {
		case <-w.ready:
		case <-ctx.Done():
		}
	}
}

// Changes iterates over the watch's changes. Iteration ends after an error: either ctx ended or the
// watch did. After a break or the end of ctx, a new iteration resumes with the next change.
func (w *Watch) Changes(ctx context.Context) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		for {
			var ch Change
			if err := w.next(ctx, &ch, nil); err != nil {
				yield(Change{}, err.InLog(w.k.name))
				return
			}
			if !yield(ch, nil) {
				return
			}
		}
	}
}

// next returns the next change. If it has to wait, it first calls idle, which may be nil.
func (w *Watch) next(ctx context.Context, ch *Change, idle func()) *Error {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
	}
	retry := w.k.c.backoff()
	for {
		if ctx.Err() != nil {
			return w.explain(ended(ctx, Refused, "watch %s", w.k.name))
		}
		told, list, err := w.pull(ch)
		if told || err != nil {
			return err
		}
		if list != nil {
			told, err := w.nextSnapshotEntry(ctx, list, ch)
			switch {
			case err != nil && retryable(err):
				wait.Sleep(ctx, max(retry.Next(), err.RetryAfter))
			case told || err != nil:
				return err
			}
			continue
		}
		if idle != nil {
			idle()
		}
		select {
		case <-w.ready:
		case <-ctx.Done():
		}
	}
}

// pull takes a pending change, or returns the lister of a pending snapshot.
func (w *Watch) pull(ch *Change) (told bool, list *lister, err *Error) {
	w.mu.Lock()
	switch {
	case w.closed:
		w.mu.Unlock()
		return false, nil, errClosed("the watch")
	case w.reset:
		w.reset = false
		w.mu.Unlock()
		*ch = Change{Kind: Reset}
		return true, nil, nil
	case w.listing:
		defer w.mu.Unlock()
		if w.err != nil {
			return false, nil, w.err
		}
		if w.list == nil && w.fold.Placed() {
			w.list = newLister(w.k, w.r, &listOptions{selection: w.cfg.selection}, w.shards)
			w.list.onPage = w.page
		}
		return false, w.list, nil
	}
	c, _, skipped, ok := w.fold.Take()
	err = w.err
	w.ease(false)
	behind := w.fold.CanCatchUp()
	w.mu.Unlock()
	if behind {
		w.lane.catchUp(w)
	}
	if !ok {
		return false, nil, err
	}
	*ch = Change{Kind: ChangeKind(c.Kind), Skipped: skipped}
	return true, nil, ch.Entry.fill(c.Key, &wire.Entry{
		Kind: wire.EntryKind(c.Kind), Offset: c.Offset, Generation: c.Generation, AppendTime: c.AppendTime, Expires: c.Expires,
		Value: c.Value, Headers: c.Headers,
	})
}

// nextSnapshotEntry sets ch to the snapshot's next entry, or to SnapshotComplete.
func (w *Watch) nextSnapshotEntry(ctx context.Context, list *lister, ch *Change) (told bool, err *Error) {
	e, ok, err := list.nextOfSnapshot(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.list != list: // there was a reset
		return false, nil
	case err != nil:
		return false, err
	case ok:
		*ch = Change{Kind: Put, Entry: e}
	default:
		w.listing, w.list = false, nil
		*ch = Change{Kind: SnapshotComplete}
	}
	return true, nil
}

// page records a snapshot page before its entries are delivered. A page older than the watch came
// from a stale broker and is requested again.
func (w *Watch) page(list *lister, ordinal int, ok *wire.Listed) *Error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.list != list { // there was a reset
		return nil
	}
	if !w.fold.Listed(ordinal, ok.Next, !ok.More, ok.AsOf) {
		return code.New(code.Unavailable, "watch %s: the broker sent a snapshot older than changes that were already delivered", w.k.name)
	}
	for i := range ok.Entries {
		if e := &ok.Entries[i]; e.Offset >= ok.AsOf {
			w.fold.Newer(ordinal, string(e.Key), e.Offset)
		}
	}
	return nil
}

// Position returns a token for resuming with [FromPosition], in this process or another. It is
// empty until a snapshot is complete. With [Conflate], a resumed watch may repeat a change.
func (w *Watch) Position() string {
	w.lane.mu.Lock()
	defer w.lane.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reset || w.listing || !w.fold.Placed() {
		return ""
	}
	p := position{log: w.r.info.Log, shards: make([]shardPosition, len(w.shards))}
	for i, s := range w.shards {
		at := w.fold.Position(i, w.lane.at[s])
		p.shards[i] = shardPosition{shard: s, next: at.Offset, generation: at.Generation}
	}
	return p.String()
}

// passed stores, for each shard, the offset below which the reader has received every change.
func (w *Watch) passed(into []uint64) {
	w.lane.mu.Lock()
	defer w.lane.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.shards {
		if !w.reset && !w.listing {
			into[i] = w.fold.Position(i, w.lane.at[s]).Offset
		}
	}
}

// Close ends the watch. Unread changes can still be read by resuming from [Watch.Position].
func (w *Watch) Close() {
	w.mu.Lock()
	again := w.closed
	w.closed = true
	w.ease(true)
	w.mu.Unlock()
	if !again {
		wait.Signal(w.ready)
		if stopped := w.k.c.leaveWatchLane(w); stopped && !w.lane.callbacks.inside() {
			w.lane.wg.Wait()
		}
	}
}

// ordinal returns a shard's index in the watch, and false if the watch does not cover it.
func (w *Watch) ordinal(shard uint32) (int, bool) {
	if len(w.shards) == 1 {
		return 0, w.shards[0] == shard
	}
	return int(shard), shard < uint32(len(w.shards))
}

// fail ends the watch, and returns whether the caller must pass err to [Watch.report]. That is so for the
// first error after [Cache.Watch] has succeeded, if the watch has an [OnStatus] function.
func (w *Watch) fail(err *Error) (mustReport bool) {
	w.mu.Lock()
	if w.err == nil {
		mustReport = w.started && w.cfg.onStatus != nil
		w.err = err
	}
	w.mu.Unlock()
	wait.Signal(w.ready)
	return mustReport
}

// failure returns the error that has ended the watch, or nil.
func (w *Watch) failure() *Error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// shardClocks estimates the time of a log's shards from their latest reports and the monotonic
// clock. An estimate lags by the report's transit time, so no key expires early.
type shardClocks struct {
	mu      sync.Mutex
	reports map[uint32]clockReport
}

type clockReport struct {
	micros   int64 // the shard's time
	received time.Time
}

func (c *shardClocks) set(shard uint32, micros int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reports == nil {
		c.reports = map[uint32]clockReport{}
	}
	c.reports[shard] = clockReport{micros, time.Now()}
}

// correct updates an existing estimate from the append time of a live change, so that drift does
// not accumulate.
func (c *shardClocks) correct(shard uint32, appendTime int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r, ok := c.reports[shard]; ok && appendTime > r.micros {
		c.reports[shard] = clockReport{appendTime, time.Now()}
	}
}

// local converts a shard's time to this machine's. It returns t if the broker reports no time.
func (c *shardClocks) local(shard uint32, t time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.reports[shard]
	if !ok {
		return t
	}
	return r.received.Add(t.Sub(time.UnixMicro(r.micros)))
}
