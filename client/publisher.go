// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Publisher publishes to one stream. Records with the same key keep their order, and retries do not
// create duplicates. It is safe for concurrent use; share one among goroutines.
//
// In a cache, a value without [Record.TTL] or [NoTTL] gets the cache's default TTL. A record is refused if
// its key is empty or missing, or if its ShardKey selects another shard than its key.
type Publisher struct {
	c    *Client
	name string
	cfg  publisherConfig
	bad  *Error // set if the options are invalid

	owner any // the queue or cache that it writes for, which must live as long
	use   publisherUse

	ctx    context.Context //nolint:containedctx // the lifetime of the publisher, ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	route  atomic.Pointer[route]
	failed atomic.Pointer[flight] // a failed batch that Flush has not reported
	async  atomic.Bool            // a caller has published without waiting, so Client.Close flushes
	// failedRecords counts the records that have failed since the last Flush.
	failedRecords atomic.Int64
	// namedErr is the error that stopped a named publisher.
	namedErr atomic.Pointer[Error]
	monitors monitors
	gate     chan struct{} // serializes lookups
	mu       sync.Mutex
	closed   bool
	routes   []*route // all routes, including dropped ones, which Flush and Close must cover
}

// route is a resolved log with a lane for each shard.
type route struct {
	info     *wire.LogInfo
	lanes    []*lane
	builders *builders
	limits   limits
	ttl      atomic.Pointer[ttlSetting]
	// scattered is when a broker last reported that any shard may hold any key; nil if none has.
	scattered atomic.Pointer[time.Time]
	// outgrown is set once the log has more shards than lanes. It is set under adding, which a caller
	// holds to queue batches in either all of its lanes or none.
	outgrown atomic.Bool
	adding   sync.RWMutex
	// reportedShards is the highest number of shards that a response has revealed; see [route.shardCount].
	reportedShards atomic.Uint32
	// sticky is the shard for records without a key: one batch, then the next shard.
	sticky  atomic.Uint32
	keyless atomic.Bool // such a record has been published
	// batches counts the batches begun. moving is held while batches change their lane.
	batches atomic.Uint64
	moving  sync.Mutex

	running  sync.WaitGroup // the lanes' goroutines
	unwatch  func()         // stops watching for added shards; set when the route is installed
	redirect redirect
	brokers  brokers
}

// Publisher returns a new publisher for the named stream. The name is not looked up until the first
// record.
func (c *Client) Publisher(name string, opts ...PublisherOption) *Publisher {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newPublisher(name, opts...)
}

// newPublisher is called with mu held.
func (c *Client) newPublisher(name string, opts ...PublisherOption) *Publisher {
	p := &Publisher{c: c, name: name, cfg: c.cfg.publisher, gate: make(chan struct{}, 1)}
	for _, o := range opts {
		o.applyPublisher(&p.cfg)
	}
	p.bad = p.cfg.check()
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	if c.closed {
		p.closed = true
	}
	c.publishers[p] = struct{}{}
	return p
}

// joinContexts returns a context that ends when either argument does.
func joinContexts(ctx, other context.Context) (context.Context, context.CancelFunc) {
	joined, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(other.Err()) })
	return joined, func() { stop(); cancel(context.Canceled) }
}

// resolve returns the cached route, or looks the name up.
func (p *Publisher) resolve(ctx context.Context) (*route, error) {
	p.use.touch()
	if r := p.route.Load(); r != nil && ctx.Err() == nil {
		return r, nil
	}
	return p.lookUpRoute(ctx)
}

// lookUpRoute is a function of its own, because its deferred calls would slow every return of resolve down.
func (p *Publisher) lookUpRoute(ctx context.Context) (*route, error) {
	if p.bad != nil {
		return nil, p.bad
	}
	if ctx.Err() != nil {
		return nil, ended(ctx, Refused, "publish to %s", p.name)
	}
	ctx, cancel := joinContexts(ctx, p.ctx)
	defer cancel()
	ctx, stop := withDefaultTimeout(ctx, p.cfg.deliveryTimeout) // before the gate, where callers queue
	defer stop()
	select {
	case p.gate <- struct{}{}:
		defer func() { <-p.gate }()
	case <-ctx.Done():
	}
	if p.ctx.Err() != nil {
		return nil, errClosed("publisher of " + p.name)
	}
	if ctx.Err() != nil {
		err := ended(ctx, Refused, "publish to %s: waiting for the broker to look up the log", p.name)
		return nil, p.c.explain(err, link.Requests, batch.LogID{})
	}
	if r := p.route.Load(); r != nil {
		return r, nil
	}
	info, err := p.c.lookup(ctx, p.name)
	if err != nil {
		return nil, err
	}
	if err := p.awaitRedirect(ctx, info.Log); err != nil {
		return nil, err
	}
	if err := p.awaitOutgrown(ctx, info); err != nil {
		return nil, err
	}
	return p.adopt(info)
}

func (p *Publisher) adopt(info *wire.LogInfo) (*route, error) {
	if r := p.reuse(info); r != nil {
		return r, nil
	}
	if r := p.newRoute(info); p.install(r) {
		return r, nil
	}
	return nil, errClosed("publisher of " + p.name)
}

func (p *Publisher) newRoute(info *wire.LogInfo) *route {
	r := &route{info: info, limits: p.c.limits(), redirect: redirect{queued: make(chan struct{})}}
	r.ttl.Store(&ttlSetting{micros: info.DefaultTTL, checked: time.Now()})
	r.builders = newBuilders(r.limits)
	r.lanes = make([]*lane, len(info.Shards))
	for i := range r.lanes {
		r.lanes[i] = newLane(p, r, uint32(i))
	}
	r.sticky.Store(uint32(p.c.rng.IntN(len(r.lanes))))
	return r
}

// install makes r the current route. If the publisher is closed, it ends r's lanes and returns false.
func (p *Publisher) install(r *route) bool {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		for _, l := range r.lanes {
			l.end(nil)
		}
		return false
	}
	for _, old := range p.routes {
		if old.info.Log != r.info.Log { // only the lanes that wrote to the deleted log have ended by themselves
			for _, l := range old.lanes {
				l.end(nil)
			}
		}
	}
	p.pruneRoutes()
	watching, unwatch := context.WithCancel(p.ctx)
	r.unwatch = unwatch
	p.routes = append(p.routes, r)
	p.route.Store(r)
	p.c.watchShards(watching, r.info, func(int) { p.outgrow(r) })
	p.mu.Unlock()
	p.c.register(p)
	return true
}

// drop forgets a route whose log is gone; the next record looks the name up again.
func (p *Publisher) drop(r *route) { p.route.CompareAndSwap(r, nil) }

// advanceSticky moves records without a key to the next shard once a batch of them is closed.
func (r *route) advanceSticky(from uint32) {
	r.sticky.CompareAndSwap(from, (from+1)%uint32(len(r.lanes)))
}

// retryWait returns a jittered pause after the n-th consecutive refusal. It is short enough to
// allow several attempts within the delivery timeout.
func (p *Publisher) retryWait(n int) time.Duration {
	retry := p.c.backoff()
	retry.Cap = min(retry.Cap, p.cfg.deliveryTimeout/8)
	return retry.After(n)
}

// remember keeps a failure for Flush, unless an earlier one is still unreported.
func (p *Publisher) remember(f *flight) {
	failed := len(f.out)
	if f.err != nil {
		failed = max(failed, f.count)
	}
	p.failedRecords.Add(int64(failed))
	if old := p.failed.Load(); old == nil || old.heard.Load() {
		p.failed.CompareAndSwap(old, f)
	}
}

// Flush waits for all earlier publishes to finish. It returns the first error among them, or an
// earlier failure that no [Future] has reported, or the context's error. An application that
// ignores futures therefore learns of lost records here.
func (p *Publisher) Flush(ctx context.Context) error {
	var first error
	pending := p.flights() // first, or a batch that fails in between would be in neither place
	p.failedRecords.Store(0)
	if f := p.failed.Swap(nil); f != nil && !f.heard.Load() {
		first = f.failure()
	}
	for _, f := range pending {
		f.lane.Load().hurry(f)
	}
	for _, f := range pending {
		_, err := f.wait(ctx, 0)
		if err == nil {
			err = f.failure()
		}
		if err != nil {
			if first == nil {
				first = err
			}
			if ctx.Err() != nil {
				break
			}
		}
	}
	if e := p.namedErr.Load(); first == nil && e != nil {
		return e
	}
	return inLog(first, p.name)
}

func (p *Publisher) flights() []*flight {
	var all []*flight
	for _, r := range p.allRoutes() {
		r.moving.Lock()
		for _, l := range r.lanes {
			all = l.flights(all)
		}
		r.moving.Unlock()
		all = append(all, r.redirect.pending()...)
	}
	return all
}

// Close rejects new records, flushes the pending ones and stops the publisher's goroutines. It
// returns the error of [Publisher.Flush]. If ctx ends first, the remaining records fail, with class
// [Unknown] if they may have been stored.
func (p *Publisher) Close(ctx context.Context) error {
	p.refuse()
	err := p.Flush(ctx)
	stopPublishers(ctx, p)
	return err
}

// refuse makes the publisher reject new records. Pending ones are still sent.
func (p *Publisher) refuse() {
	p.mu.Lock()
	p.closed = true
	routes := p.routes
	p.mu.Unlock()
	p.route.Store(nil)
	for _, r := range routes {
		for _, l := range r.lanes {
			l.end(nil)
		}
	}
}

// stop ends the publisher at once and waits for its goroutines.
func (p *Publisher) stop() {
	p.refuse()
	p.cancel()
	p.wg.Wait()
	p.c.mu.Lock()
	delete(p.c.publishers, p)
	p.c.mu.Unlock()
}

// shardOfKey returns the shard of a log that holds a key.
func shardOfKey(info *wire.LogInfo, key []byte) uint32 {
	return shardAmong(info.Partitioner, key, len(info.Shards))
}

func shardAmong(p wire.Partitioner, key []byte, shards int) uint32 {
	if p == wire.PartitionerMurmur2 {
		return hash.Murmur2Shard(key, shards)
	}
	return hash.Shard(key, shards)
}
