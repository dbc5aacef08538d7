// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// MaxWatches is how many watches a lane may have. A watch of several shards counts once.
	MaxWatches = 10_000
	// MaxHeld is how many watches the lanes of a connection may have.
	MaxHeld = 100_000
	// maxRequests limits a feed's pending requests. At the limit, the lane is no longer read.
	maxRequests = 1024
)

// retryFeed is the retry delay suggested to clients when a feed ends with an error.
const retryFeed = 50 * time.Millisecond

// Config connects a [Watcher] to its lane.
type Config struct {
	// Resolve finds the shard that this broker leads.
	Resolve func(shard uint32) (*host.Shard, *code.Error)
	// Refuse sends an error response. It must not block on the lane.
	Refuse func(corr uint64, why error)
	// Ended is called with the cause when watches end without the client's request.
	Ended func(*code.Error)
	// Serving is called when a subscription starts. The function that it returns is called when the
	// subscription ends.
	Serving func(*stream.Subscription) (over func())
	// Held counts the watches of all lanes of the connection.
	Held *atomic.Int64
	// Registered counts them once for each shard. Beyond [MaxHeld], each further registration needs the
	// consent of Admit, which bounds their memory. Both are optional.
	Registered *atomic.Int64
	Admit      func() *code.Error

	Stats *Stats
}

// Watcher serves the watches of one lane, which all belong to one log. Watches on the same shard
// share one feed.
type Watcher struct {
	lane  stream.Lane
	cfg   Config
	stats *Stats
	fail  context.CancelCauseFunc
	run   func(*feed)     // starts a feed, which stops when the lane ends
	over  <-chan struct{} // closed when the lane ends

	mu      sync.Mutex
	watches map[uint64]*watch // by id
	count   watchCount
	feeds   map[uint32]*feed
	closed  bool
	running sync.WaitGroup
}

// watch is the state of one watch. Any goroutine may read its immutable fields. The others belong
// to its feed, unless noted.
type watch struct {
	id, corr uint64
	filter   wire.Filter
	feed     *feed
	start    wire.WatchStart
	how      wire.WatchHow
	revoked  bool   // the token no longer allows it and its end is queued; guarded by Watcher.mu
	over     bool   // ended: nothing more is sent
	catching bool   // the watch's snapshot or history is incomplete
	offset   uint64 // requested start, then the next offset of its history
	gen      uint64 // generation of the record before the requested start
	from     uint64
}

// request asks a feed to start or end a watch.
type request struct {
	watch  *watch
	end    bool
	permit bool        // the request holds one of feed.permits
	corr   uint64      // correlation id of an Unwatch
	why    *code.Error // why it ends; nil when its client asked for it
}

// NewWatcher creates the watcher of a lane. The watcher ends when ctx does, and reports the
// context's cause to the client.
func NewWatcher(ctx context.Context, lane stream.Lane, cfg Config) *Watcher {
	if cfg.Registered == nil {
		cfg.Registered = new(atomic.Int64)
	}
	w := &Watcher{lane: lane, cfg: cfg, stats: cfg.Stats, watches: map[uint64]*watch{}, feeds: map[uint32]*feed{}}
	ctx, w.fail = context.WithCancelCause(ctx)
	w.over = ctx.Done()
	w.run = func(f *feed) { w.running.Go(func() { f.run(ctx) }) }
	return w
}

// Wait blocks until the watcher has ended and all its feeds have stopped.
func (w *Watcher) Wait() {
	<-w.over
	w.mu.Lock()
	w.closed = true // no feed starts after this
	w.mu.Unlock()
	w.running.Wait()
	w.fail(nil)
}

func errLaneClosed() *code.Error { return code.New(code.Closed, "the lane is closed") }

func noWatch(id uint64) *code.Error {
	return code.New(code.NotFound, "watch id %d is not open on this lane", id)
}

// Watch starts a watch. If it returns an error, the caller must send that to the client. All other
// outcomes are sent on the lane. Watch blocks while the shard's feed has too many pending requests.
func (w *Watcher) Watch(corr uint64, f *wire.Watch) error {
	x := &watch{id: f.ID, corr: corr, filter: f.Filter, start: f.Start, offset: f.Offset, gen: f.Generation}
	for {
		if err := w.register(x, f.Shard); err != nil {
			return err
		}
		refused := x.feed.ask(request{watch: x})
		if refused == nil {
			return nil
		}
		w.forget(x)
		if refused != errRetired {
			return refused
		}
		w.without(x.feed)
	}
}

// register records a watch and attaches it to its shard's feed.
func (w *Watcher) register(x *watch, shard uint32) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.mayAdd(x, shard); err != nil {
		return err
	}
	fd, err := w.feedOf(shard)
	if err != nil {
		return err
	}
	if w.count.raises(shard, x.filter) {
		if held := w.cfg.Held.Add(1); held > MaxHeld {
			w.cfg.Held.Add(-1)
			return code.New(code.TooMany, "the connection has reached its limit of %d watches", MaxHeld).With(code.DetailLimit, MaxHeld)
		}
	}
	w.count.add(shard, x.filter)
	w.cfg.Registered.Add(1)
	x.feed = fd
	w.watches[x.id] = x
	w.stats.Watches.Add(1)
	return nil
}

// without removes a feed that has ended.
func (w *Watcher) without(f *feed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.feeds[f.id] == f {
		delete(w.feeds, f.id)
	}
}

// mayAdd returns an error if the lane cannot accept the watch. Called with mu held.
func (w *Watcher) mayAdd(x *watch, shard uint32) error {
	switch {
	case w.closed:
		return errLaneClosed()
	case w.watches[x.id] != nil:
		return code.New(code.BadRequest, "watch id %d is already in use on this lane", x.id)
	case w.count.total() >= MaxWatches && w.count.raises(shard, x.filter):
		return code.New(code.TooMany, "the lane has reached its limit of %d watches", MaxWatches).With(code.DetailLimit, MaxWatches)
	case w.cfg.Registered.Load() >= MaxHeld && w.cfg.Admit != nil:
		if refused := w.cfg.Admit(); refused != nil {
			return refused
		}
	}
	return nil
}

// feedOf returns a shard's feed, and starts one if needed. Called with mu held.
func (w *Watcher) feedOf(shard uint32) (*feed, error) {
	if fd := w.feeds[shard]; fd != nil {
		return fd, nil
	}
	s, refused := w.cfg.Resolve(shard)
	if refused != nil {
		return nil, refused
	}
	fd := newFeed(w, shard, s)
	w.feeds[shard] = fd
	w.run(fd)
	return fd, nil
}

// Unwatch ends a watch. The response is the watch's [wire.WatchEnd].
func (w *Watcher) Unwatch(corr uint64, f *wire.Unwatch) error {
	w.mu.Lock()
	x := w.watches[f.ID]
	w.mu.Unlock()
	// If ask fails, the feed has already reported the watch's end.
	if x == nil || x.feed.ask(request{watch: x, end: true, corr: corr}) != nil {
		return noWatch(f.ID)
	}
	return nil
}

// Regrant calls may with each watch's filter, and ends the watch if it returns an error. Regrant
// does not block.
func (w *Watcher) Regrant(may func(wire.Filter) error) {
	w.mu.Lock()
	var out []request
	for _, x := range w.watches {
		if err := may(x.filter); err != nil && !x.revoked {
			x.revoked = true
			out = append(out, request{watch: x, end: true, why: code.From(err)})
		}
	}
	w.mu.Unlock()
	for _, r := range out {
		_ = r.watch.feed.put(r) // a closed feed has already reported the end of its watches
	}
}

// forget removes a watch that has ended.
func (w *Watcher) forget(x *watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.watches[x.id] == x {
		delete(w.watches, x.id)
		w.stats.Watches.Add(-1)
		w.cfg.Registered.Add(-1)
		before := w.count.total()
		w.count.remove(x.feed.id, x.filter)
		w.cfg.Held.Add(int64(w.count.total() - before))
	}
}

// watchCount counts a lane's watches as an application does. A client registers the watch of one key in
// one shard, and any other watch in every shard. Of the latter, only those in the fullest shard count.
type watchCount struct {
	ofOneKey int
	inShard  map[uint32]int // number of the other watches, by shard
	// reaching[n] is the number of shards with more than n of those watches. Its last element is not zero.
	reaching []int
}

func (c *watchCount) total() int { return c.ofOneKey + len(c.reaching) }

// raises reports whether a further registration adds to the total.
func (c *watchCount) raises(shard uint32, f wire.Filter) bool {
	return f.Kind == wire.FilterExact || c.inShard[shard] == len(c.reaching)
}

func (c *watchCount) add(shard uint32, f wire.Filter) {
	if f.Kind == wire.FilterExact {
		c.ofOneKey++
		return
	}
	if c.inShard == nil {
		c.inShard = map[uint32]int{}
	}
	n := c.inShard[shard]
	if n == len(c.reaching) {
		c.reaching = append(c.reaching, 0)
	}
	c.reaching[n]++
	c.inShard[shard]++
}

func (c *watchCount) remove(shard uint32, f wire.Filter) {
	if f.Kind == wire.FilterExact {
		c.ofOneKey--
		return
	}
	c.inShard[shard]--
	n := c.inShard[shard]
	c.reaching[n]--
	if c.reaching[n] == 0 {
		c.reaching = c.reaching[:n]
	}
}

// Stats holds counters that any number of watchers can share.
type Stats struct {
	Watches   atomic.Int64  // open watches
	Feeds     atomic.Int64  // running feeds
	Entries   atomic.Uint64 // entries sent in snapshots and histories
	Snapshots atomic.Uint64 // snapshots started
	Histories atomic.Uint64 // history replays started
	Resets    atomic.Uint64 // snapshots started because the requested offset was gone
}
