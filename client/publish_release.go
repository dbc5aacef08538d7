// SPDX-License-Identifier: Apache-2.0

package client

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Queues and caches are never closed, and a program may use ever new names. The client therefore
// releases the publishers that it has used least recently:
//
//  1. A publisher without pending records leaves its route, as it does when shards are added. The lanes
//     end, which frees their goroutines here and on the broker.
//  2. A later sweep finds the lanes finished, and the client forgets the publisher.
//  3. Once the program has dropped the [Queue] or [Cache] too, [handles] forgets the name.
//
// A released publisher keeps working. Its next operation looks the name up again.

const (
	// maxActivePublishers is how many publishers keep their lanes. It is half of a connection's default
	// limit on lanes. A lower limit takes effect through [Client.freeLanes].
	maxActivePublishers = 2048
	// Beyond fewPublishers, those that have been unused for publisherIdle are released too.
	fewPublishers = 256
	publisherIdle = time.Minute
	// sweepEvery is the number of new publishers and routes between two sweeps.
	sweepEvery = 64
	// reliefInterval keeps all the lanes that wait at a limit from each freeing others.
	reliefInterval = 50 * time.Millisecond
)

// sweeper is the client's state for releasing publishers.
type sweeper struct {
	events   atomic.Uint64
	running  sync.Mutex // guards relieved and publisherUse.at
	relieved time.Time  // when lanes were last freed at a broker's limit
}

// publisherUse is when a publisher was last used, as precisely as the sweeps can tell.
type publisherUse struct {
	recent atomic.Bool // the publisher was used since the last sweep
	at     time.Time
}

func (u *publisherUse) touch() {
	if !u.recent.Load() { // concurrent publishes would otherwise contend for the cache line
		u.recent.Store(true)
	}
}

// sweepPublishers counts a new publisher or route, and takes steps 1 and 2 if they are due. The caller
// must hold no mutex.
func (c *Client) sweepPublishers() {
	if c.sweeper.events.Add(1)%sweepEvery != 0 || !c.sweeper.running.TryLock() {
		return
	}
	defer c.sweeper.running.Unlock()
	now := time.Now()
	active := c.activePublishers(now)
	left := len(active)
	for _, p := range active {
		due := left > maxActivePublishers || (left > fewPublishers && now.Sub(p.use.at) >= publisherIdle)
		if !due {
			return
		}
		if released := p.release(); released {
			left--
		}
	}
}

// activePublishers takes step 2, and returns the publishers with open lanes, the least recently used first.
// The caller holds sweeper.running.
func (c *Client) activePublishers(now time.Time) (active []*Publisher) {
	for _, p := range c.livePublishers() {
		if recent := p.use.recent.Swap(false); recent {
			p.use.at = now
		}
		if p.hasOpenLanes() {
			active = append(active, p)
		} else {
			c.forgetIfFinished(p)
		}
	}
	slices.SortFunc(active, func(a, b *Publisher) int { return a.use.at.Compare(b.use.at) })
	return active
}

// atLaneLimit is called while the lane's stream cannot open because of the broker's limit.
func (l *lane) atLaneLimit() {
	l.refusal.Store(code.New(code.TooMany, "the connection has reached the broker's limits.lanes_per_connection"))
	l.p.c.freeLanes()
}

// freeLanes frees the lanes of the less recently used half of the publishers that have any. Those that
// cannot be released close their streams after the outstanding responses, and queue for new ones.
func (c *Client) freeLanes() {
	if !c.sweeper.running.TryLock() {
		return
	}
	defer c.sweeper.running.Unlock()
	now := time.Now()
	if now.Sub(c.sweeper.relieved) < reliefInterval {
		return
	}
	c.sweeper.relieved = now
	holders := slices.DeleteFunc(c.activePublishers(now), func(p *Publisher) bool { return len(p.usedStreams()) == 0 })
	for _, p := range holders[:(len(holders)+1)/2] {
		if released := p.release(); released {
			continue
		}
		for _, s := range p.usedStreams() {
			s.superseded.Store(true)
			wait.Signal(s.l.wake)
		}
	}
}

// usedStreams returns the publisher's streams that have had their turn, and are not about to close.
func (p *Publisher) usedStreams() (streams []*publishStream) {
	for _, r := range p.allRoutes() {
		for _, l := range r.lanes {
			l.mu.Lock()
			if s := l.health.stream; s != nil && !s.draining() && (s.taken > 0 || (lineOf(l).Len() == 0 && l.open == nil)) {
				streams = append(streams, s)
			}
			l.mu.Unlock()
		}
	}
	return streams
}

func (p *Publisher) allRoutes() []*route {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routes
}

func (p *Publisher) hasOpenLanes() bool {
	return slices.ContainsFunc(p.allRoutes(), func(r *route) bool {
		return slices.ContainsFunc(r.lanes, func(l *lane) bool { return !l.hasEnded() })
	})
}

// release is step 1. It reports false if the publisher is busy, or named, which never changes its route.
func (p *Publisher) release() bool {
	if p.cfg.producer != 0 {
		return false
	}
	select {
	case p.gate <- struct{}{}: // a lookup in progress would not wait for the records that arrive now
		defer func() { <-p.gate }()
	default:
		return false
	}
	if len(p.flights()) > 0 {
		return false
	}
	for _, r := range p.allRoutes() {
		p.outgrow(r)
	}
	return true
}

// forgetIfFinished is step 2. A failure that nobody has heard of keeps the publisher, for [Client.Drain].
func (c *Client) forgetIfFinished(p *Publisher) {
	c.mu.Lock() // first, so that a route that is installed concurrently registers the publisher again
	defer c.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pruneRoutes()
	if f := p.failed.Load(); len(p.routes) == 0 && (f == nil || f.heard.Load()) {
		delete(c.publishers, p)
	}
}

// register makes the client wait for a publisher that has a new route.
func (c *Client) register(p *Publisher) {
	c.mu.Lock()
	c.publishers[p] = struct{}{}
	c.mu.Unlock()
	c.sweepPublishers()
}

// pruneRoutes forgets the routes that have no work left. The caller holds mu.
func (p *Publisher) pruneRoutes() {
	p.routes = slices.DeleteFunc(slices.Clone(p.routes), func(r *route) bool { // others may be reading the slice
		if r == p.route.Load() || !r.finished() {
			return false
		}
		r.unwatch()
		return true
	})
}

// finished reports whether the route takes no records and has none pending.
func (r *route) finished() bool {
	r.moving.Lock()
	defer r.moving.Unlock()
	for _, l := range r.lanes {
		l.mu.Lock()
		over := l.ended && !l.started
		l.mu.Unlock()
		if !over {
			return false
		}
	}
	return len(r.redirect.pending()) == 0 // last, because a lane that ends may hand records to it
}

// handles holds a client's queues or caches by name, for as long as the program refers to them or
// their publishers are active. Client.mu guards it.
type handles[T any] struct {
	byName  map[string]handle[T]
	pruneAt int // size at which the collected ones are removed
}

type handle[T any] struct {
	value  weak.Pointer[T]
	cancel func() // cancels the publisher's context, which the client's context would otherwise keep
}

// get returns the handle with the given name. If there is none, it stores the result of create.
func (h *handles[T]) get(name string, create func() (*T, *Publisher)) (value *T, created bool) {
	old, known := h.byName[name]
	if value = old.value.Value(); value != nil {
		return value, false
	}
	if known {
		old.cancel()
	}
	if len(h.byName) >= h.pruneAt {
		h.prune()
	}
	value, p := create()
	p.owner = value // a second handle, with its own publisher, could overtake this one's records
	h.byName[name] = handle[T]{weak.Make(value), p.cancel}
	return value, true
}

func (h *handles[T]) prune() {
	if h.byName == nil {
		h.byName = map[string]handle[T]{}
	}
	maps.DeleteFunc(h.byName, func(_ string, x handle[T]) bool {
		collected := x.value.Value() == nil
		if collected {
			x.cancel()
		}
		return collected
	})
	h.pruneAt = max(2*len(h.byName), fewPublishers)
}
