// SPDX-License-Identifier: Apache-2.0

// Package tierread reads the segments of tiered logs from the store, through one [Cache] per broker.
//
// A read never waits for the store. If the cache lacks its bytes, it requests a fetch and fails.
// So neither a shard's turn nor the holder of a permit can be delayed by accident. A goroutine that may block
// reads through shardlog.Reader, which waits in [Await]. One that also serves live traffic uses a [Waiter].
//
// The cache holds pieces of objects: an index, a time index, or a range of whole batches. A piece is:
//
//  1. Queued. Tenants take turns, and the first piece starts once a fetch permit and memory are free.
//  2. Fetched and verified, on a goroutine that outlives its waiters.
//  3. Unread. It is evicted only if nothing else can be, and no reader has touched it for [grace].
//  4. Spent, once a read has reached its end. Spent pieces are evicted in LRU order.
//
// Step 3 is what keeps many readers from evicting each other's downloads: a fetch waits for memory
// instead. Pieces in steps 1 to 3 are wanted. The more ranges are wanted, the smaller new ones are.
package tierread

import (
	"cmp"
	"container/list"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
)

const (
	// DefaultBytes is the default of [Config.Bytes].
	DefaultBytes = 256 << 20

	grace      = time.Second      // how long an untouched, unread piece is safe from eviction
	abandoned  = 30 * time.Second // how long an untouched, unread piece counts as wanted
	retryDelay = time.Second      // how long a failed fetch is reported instead of repeated
	pieceBytes = 512              // memory of a piece without its bytes
)

// Config configures a [Cache].
type Config struct {
	Store tier.Store // nil if the broker has none
	// Bytes limits the memory, including that of fetches in flight. Only a single piece that is larger
	// by itself exceeds it.
	Bytes   int64
	History *historypool.Pool // pool in which fetched batches are verified; may be nil
	Clock   func() time.Time
	Logger  *slog.Logger
	// Inline makes a read fetch on its own goroutine, so that nothing has to wait. A simulation needs that.
	Inline bool
}

// Stats describes a [Cache].
type Stats struct {
	Bytes        int64  // memory in use
	Waiting      int    // fetches that are queued or in flight
	Fetches      uint64 // requests to the store that have ended
	Failures     uint64 // those that failed, or returned damaged bytes
	FetchedBytes uint64
}

// Cache holds parts of objects, and fetches them. It is safe for concurrent use. It has goroutines only
// while it fetches, or watches an absent object.
type Cache struct {
	cfg      Config
	closing  context.Context //nolint:containedctx // ends the fetches, which outlive their callers
	cancel   context.CancelFunc
	running  sync.WaitGroup
	starting sync.Mutex // orders background and Close; may be taken while mu is held
	absent   absences

	mu            sync.Mutex
	objects       map[tier.Name]*object
	queue         fetchQueue
	fetching      int
	unread, spent list.List // hold *piece, the least recently touched first
	wantedBytes   int64
	wantedRanges  int
	recheck       *time.Timer // starts the fetch that waits for the end of a grace; may be nil
	warnedAt      time.Time   // when a failure was last logged
	stats         Stats
	damaged       map[tier.Name]int64 // position of the damage in each object
}

// object is the cached part of an object. It exists while it has a piece.
type object struct {
	name         tier.Name
	layout       tier.Layout
	index, times *piece   // may be nil
	ranges       []*piece // disjoint, in order
}

type kind uint8

const (
	indexPiece kind = iota
	timesPiece
	rangePiece
)

type state uint8

const (
	queued state = iota
	fetching
	unread
	spent
	removed
)

// piece is the result of one request to the store.
type piece struct {
	object         *object
	kind           kind
	tenant         string
	position, size int64           // in the object
	nominal        int64           // size that was requested for a range, from which the next one's follows
	fetched        context.Context //nolint:containedctx // only a signal
	finish         context.CancelFunc

	// Guarded by Cache.mu.
	content
	state    state
	element  *list.Element // in Cache.unread or Cache.spent
	touched  time.Time
	finished time.Time
}

// content is what readers get of a piece. The slices never change.
type content struct {
	// entries are the index entries of an index or a range, and one more that describes its end.
	entries []segment.Entry
	data    []byte // a time index, or the intact batches at the beginning of a range
	err     error  // why data is incomplete
}

func (p *piece) memory() int64 { return p.size + pieceBytes }

// New returns a cache, which the caller must close.
func New(cfg Config) *Cache {
	cfg.Bytes = cmp.Or(cfg.Bytes, DefaultBytes)
	c := &Cache{cfg: cfg, objects: map[tier.Name]*object{}}
	c.absent.byName = map[tier.Name]*absence{}
	c.closing, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close ends all fetches, and waits for them. Later fetches fail.
func (c *Cache) Close() {
	c.mu.Lock()
	c.starting.Lock()
	c.cancel()
	c.starting.Unlock()
	c.dispatch()
	if c.recheck != nil {
		c.recheck.Stop()
	}
	c.mu.Unlock()
	c.running.Wait()
}

// background runs f on a goroutine for which Close waits. It does nothing after Close, or in a simulation.
func (c *Cache) background(f func()) {
	c.starting.Lock()
	defer c.starting.Unlock()
	if c.closing.Err() == nil && !c.cfg.Inline {
		c.running.Go(f)
	}
}

// Stats returns the cache's current figures.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	stats := c.stats
	stats.Waiting = c.queue.length + c.fetching
	return stats
}

// The caller of each method below holds mu.

// add registers a new piece of its object as wanted.
func (c *Cache) add(p *piece) {
	o := p.object
	c.objects[o.name] = o
	switch p.kind {
	case indexPiece:
		o.index = p
	case timesPiece:
		o.times = p
	case rangePiece:
		o.ranges = slices.Insert(o.ranges, o.rangesBefore(p.position), p)
	}
	p.fetched, p.finish = context.WithCancel(context.Background())
	p.touched = c.cfg.Clock()
	c.countWanted(p, 1)
}

// rangesBefore returns the number of ranges that begin before a position.
func (o *object) rangesBefore(position int64) int {
	n, _ := slices.BinarySearchFunc(o.ranges, position, func(r *piece, at int64) int { return cmp.Compare(r.position, at) })
	return n
}

func (c *Cache) countWanted(p *piece, n int) {
	c.wantedBytes += int64(n) * p.memory()
	if p.kind == rangePiece {
		c.wantedRanges += n
	}
}

// touch records that a reader needs p, which may be nil.
func (c *Cache) touch(p *piece) {
	if p == nil {
		return
	}
	p.touched = c.cfg.Clock()
	if p.element != nil {
		c.listOf(p).MoveToBack(p.element)
	}
}

func (c *Cache) listOf(p *piece) *list.List {
	if p.state == unread {
		return &c.unread
	}
	return &c.spent
}

// spend makes p, which may be nil, evictable if it is unread.
func (c *Cache) spend(p *piece) {
	if p == nil || p.state != unread {
		return
	}
	c.unread.Remove(p.element)
	c.countWanted(p, -1)
	p.state = spent
	p.element = c.spent.PushBack(p)
}

// spendAbandoned keeps the read-ahead of readers that have left from shrinking the ranges of others.
func (c *Cache) spendAbandoned() {
	now := c.cfg.Clock()
	for p := oldest(&c.unread); p != nil && now.Sub(p.touched) >= abandoned; p = oldest(&c.unread) {
		c.spend(p)
	}
}

func oldest(pieces *list.List) *piece {
	if e := pieces.Front(); e != nil {
		return e.Value.(*piece)
	}
	return nil
}

// remove forgets a piece that is neither in the queue nor being fetched.
func (c *Cache) remove(p *piece) {
	if p.state != spent {
		c.countWanted(p, -1)
	}
	if p.element != nil {
		c.listOf(p).Remove(p.element)
		c.stats.Bytes -= p.memory()
	}
	p.state, p.element = removed, nil
	o := p.object
	switch p.kind {
	case indexPiece:
		o.index = nil
	case timesPiece:
		o.times = nil
	case rangePiece:
		at := o.rangesBefore(p.position)
		o.ranges = slices.Delete(o.ranges, at, at+1)
	}
	if o.index == nil && o.times == nil && len(o.ranges) == 0 {
		delete(c.objects, o.name)
	}
}

// current returns p, unless that is nil or a failure that is due for another attempt.
func (c *Cache) current(p *piece) *piece {
	if p != nil && p.err != nil && c.cfg.Clock().Sub(p.finished) >= retryDelay {
		c.remove(p)
		return nil
	}
	return p
}

// reserve counts p's memory, and evicts other pieces for it. It fails if too few are evictable.
func (c *Cache) reserve(p *piece) bool {
	now := c.cfg.Clock()
	for c.stats.Bytes > 0 && c.stats.Bytes+p.memory() > c.cfg.Bytes {
		victim := cmp.Or(oldest(&c.spent), oldest(&c.unread))
		if victim == nil { // fetches in flight hold the memory
			return false
		}
		if victim.state == unread && now.Sub(victim.touched) < grace && !c.cfg.Inline {
			return false
		}
		c.remove(victim)
	}
	c.stats.Bytes += p.memory()
	return true
}
