// SPDX-License-Identifier: Apache-2.0

// Package fanout delivers committed batches to a shard's live subscribers. Each subscriber has a
// bounded queue, and the queues share one encoded frame. A slow subscriber never blocks a
// publisher.
package fanout

import (
	"container/heap"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire/batch"
)

// Hub distributes one shard's newly committed batches to live queues. Every batch below its
// position has been offered to them.
type Hub struct {
	shard uint32

	mu       sync.Mutex
	pos      Position
	plain    group                    // queues without a filter
	filtered map[string]*group        // by the name of their selection
	index    *keyfilter.Index[*group] // over filtered
	touched  []*group
	ended    *End
	ends     ends
	waiting  waiters // callers of Await

	position atomic.Uint64 // pos.Sequence, for a reader that is catching up
}

// Position is a position in a shard, as both a batch sequence and a record offset.
type Position struct{ Sequence, Offset uint64 }

// End holds the reason why a hub ended.
type End struct{ Err error }

// NewHub creates a shard's hub at pos, the position of the first uncommitted batch.
func NewHub(shard uint32, pos Position) *Hub {
	h := &Hub{shard: shard, pos: pos, filtered: map[string]*group{}, index: keyfilter.NewIndex[*group]()}
	h.position.Store(pos.Sequence)
	return h
}

// Sequence returns the sequence of the hub's position. All batches below it are committed and may
// be read from the log.
func (h *Hub) Sequence() uint64 { return h.position.Load() }

// Position returns the hub's position.
func (h *Hub) Position() Position {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.pos
}

// Subscribers returns the number of live queues.
func (h *Hub) Subscribers() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := len(h.plain.queues)
	for _, g := range h.filtered {
		n += len(g.queues)
	}
	return n
}

// Publish offers newly committed batches to every live queue that selects them, and advances the
// hub to next. Expiry is checked against now, in Unix microseconds.
func (h *Hub) Publish(envs []*Envelope, next Position, now int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range envs {
		h.sort(e, now)
	}
	h.deliver(&h.plain)
	for i, g := range h.touched {
		h.deliver(g)
		h.touched[i] = nil
		if len(g.queues) == 0 {
			h.forget(g)
		}
	}
	h.touched = h.touched[:0]
	h.advance(next)
}

// PublishIfUnread is like [Hub.Publish] if there is no live queue, and so needs no envelopes. Otherwise it
// does nothing and returns false.
func (h *Hub) PublishIfUnread(next Position) (published bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.plain.queues) > 0 || len(h.filtered) > 0 {
		return false
	}
	h.advance(next)
	return true
}

// advance moves the hub's position. The caller holds mu.
func (h *Hub) advance(next Position) {
	h.pos = next
	h.position.Store(next.Sequence)
	h.wakeReached()
}

// Skipped tells every live queue that the hub's position has moved past a skip, which no delivery shows. It
// must follow [Hub.Publish].
func (h *Hub) Skipped() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, q := range h.plain.queues {
		q.noteSkip()
	}
	for _, g := range h.filtered {
		for _, q := range g.queues {
			q.noteSkip()
		}
	}
}

// sort adds e, or a slice of it, to the items of every group that selects any of its records. Each
// record is looked up once, regardless of the number of selections.
func (h *Hub) sort(e *Envelope, now int64) {
	scheduled := e.Batch.Scheduled()
	parts := scheduled || e.Batch.HasSettlement() // even unfiltered queues may need a slice
	if !parts && len(h.plain.queues) > 0 {
		h.plain.items = append(h.plain.items, item{envelope: e})
	}
	if !parts && len(h.filtered) == 0 {
		return
	}
	first := len(h.touched)
	n := 0
	hit := func(g *group) {
		if k := len(g.keep); k > 0 && g.keep[k-1] == n {
			return // already matched by another of the group's filters
		}
		if len(g.keep) == 0 {
			h.touched = append(h.touched, g)
		}
		g.keep = append(g.keep, n)
	}
	var m batch.Meta
	for metas := e.Batch.Metas(); ; n++ {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			break // the batch was validated on arrival
		}
		if scheduled && expired(e.Batch, &m, now) {
			continue
		}
		if at := e.Batch.AppendTime() + m.TTL.Microseconds(); m.TTL > 0 && (e.expires == 0 || at < e.expires) {
			e.expires = at
		}
		if parts && len(h.plain.queues) > 0 {
			h.plain.keep = append(h.plain.keep, n)
		}
		if m.Key != nil && len(h.filtered) > 0 {
			keyfilter.Match(h.index, m.Key, hit)
		}
	}
	if parts {
		h.plain.take(e)
	}
	// A group touched by an earlier batch of this Publish is already in the list.
	rest := h.touched[:first]
	for _, g := range h.touched[first:] {
		if len(g.items) == 0 {
			rest = append(rest, g)
		}
		g.take(e)
	}
	h.touched = rest
}

// deliver offers a group's items to its queues.
func (h *Hub) deliver(g *group) {
	if len(g.items) == 0 {
		return
	}
	stay := g.queues[:0]
	for _, q := range g.queues {
		if q.offer(h.shard, g.items) {
			stay = append(stay, q)
		}
	}
	clear(g.queues[len(stay):])
	g.queues = stay
	clear(g.items)
	g.items = g.items[:0]
}

// join registers q. Called with mu held.
func (h *Hub) join(q *Queue) {
	if q.selection == nil {
		h.plain.queues = append(h.plain.queues, q)
		return
	}
	g := h.filtered[q.selection.name]
	if g == nil {
		g = &group{selection: q.selection}
		h.filtered[q.selection.name] = g
		keyfilter.Add(h.index, g, g.selection.filters)
	}
	g.queues = append(g.queues, q)
}

// forget drops a group without queues. Called with mu held.
func (h *Hub) forget(g *group) {
	if h.filtered[g.selection.name] == g {
		delete(h.filtered, g.selection.name)
		keyfilter.Remove(h.index, g, g.selection.filters)
	}
}

// Join makes q live if at equals the hub's sequence, and returns the hub's position. It reports
// false if they differ or the hub has ended. The comparison and the registration are atomic,
// because a batch committed between them would be missed or repeated.
func (h *Hub) Join(q *Queue, at uint64) (Position, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended != nil || at != h.pos.Sequence {
		return Position{}, false
	}
	h.join(q)
	return h.pos, true
}

// JoinLatest makes q live at the hub's position and returns it.
func (h *Hub) JoinLatest(q *Queue) (Position, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended != nil {
		return Position{}, h.ended.Err
	}
	h.join(q)
	return h.pos, nil
}

// Caught returns the hub's position, and reports whether q is live and empty. If so, every record
// below the position was taken, not selected or dropped. Caught then also returns and clears the
// range of unreported drops, which the caller must report before it advances the subscriber.
func (h *Hub) Caught(q *Queue) (pos Position, lost Range, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	lost, ok = q.caught(h.shard)
	return h.pos, lost, ok
}

// Leave removes q from the hub.
func (h *Hub) Leave(q *Queue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leave(q)
}

// leave removes q and reports whether it was registered. Called with mu held.
func (h *Hub) leave(q *Queue) bool {
	g := &h.plain
	if q.selection != nil {
		if g = h.filtered[q.selection.name]; g == nil {
			return false
		}
	}
	i := slices.Index(g.queues, q)
	if i < 0 {
		return false
	}
	g.queues = slices.Delete(g.queues, i, i+1)
	if q.selection != nil && len(g.queues) == 0 {
		h.forget(g)
	}
	return true
}

// Close ends the hub and passes err to its live queues. Later joins are refused.
func (h *Hub) Close(err error) {
	told := h.shut(err)
	told.tell(err)
}

// shut ends the hub and returns the OnEnd callbacks for the caller to run.
func (h *Hub) shut(err error) (told ends) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended != nil {
		return ends{}
	}
	told, h.ends = h.ends, ends{}
	h.ended = &End{Err: err}
	for _, q := range h.plain.queues {
		q.end(h.shard, err)
	}
	for _, g := range h.filtered {
		for _, q := range g.queues {
			q.end(h.shard, err)
		}
	}
	h.plain.queues, h.filtered, h.index = nil, map[string]*group{}, keyfilter.NewIndex[*group]()
	for len(h.waiting) > 0 {
		close(heap.Pop(&h.waiting).(*awaiting).reached)
	}
	return told
}

// Err returns the reason why the hub ended, or nil while it is live.
func (h *Hub) Err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended == nil {
		return nil
	}
	return h.ended.Err
}

// ends holds the callbacks registered with OnEnd.
type ends struct {
	next uint64
	told map[uint64]func(error)
}

// OnEnd calls f once when the hub ends, or immediately if it already has. f runs on the goroutine
// that ends the hub, and must not block. Call forget to unregister f; it does not wait for a call
// in progress.
func (h *Hub) OnEnd(f func(error)) (forget func()) {
	h.mu.Lock()
	if h.ended != nil {
		err := h.ended.Err
		h.mu.Unlock()
		f(err)
		return func() {}
	}
	defer h.mu.Unlock()
	if h.ends.told == nil {
		h.ends.told = map[uint64]func(error){}
	}
	id := h.ends.next
	h.ends.next++
	h.ends.told[id] = f
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.ends.told, id)
	}
}

// tell runs the callbacks. No lock is held, so they may call the hub.
func (e *ends) tell(err error) {
	for _, id := range slices.Sorted(maps.Keys(e.told)) { // sorted to keep simulations deterministic
		e.told[id](err)
	}
}
