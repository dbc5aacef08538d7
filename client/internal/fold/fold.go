// SPDX-License-Identifier: Apache-2.0

// Package fold is the state machine of a watch. It merges snapshot, history and live changes
// without duplicates, buffers them up to a limit, and tracks where each shard must resume. It does
// no I/O, and its owner provides locking.
package fold

import (
	"sort"

	"margay.dev/wire"
)

// Kind is the type of a change.
type Kind uint8

// The kinds.
const (
	Put     Kind = 1
	Deleted Kind = 2
	Expired Kind = 3
)

// Change is one change of a key. All matching watches share it.
type Change struct {
	Kind               Kind
	Key                string
	Value              []byte
	Headers            []byte // a header section
	Offset, Generation uint64
	// Before is the generation of the record before it.
	Before              uint64
	AppendTime, Expires int64
}

// changeCost is the overhead charged per change.
const changeCost = 192

func (c *Change) cost() int64 {
	return changeCost + int64(len(c.Key)+len(c.Value)+len(c.Headers))
}

// Outcome is the action that the owner must take.
type Outcome uint8

// The outcomes.
const (
	GoOn Outcome = iota
	// FellBehind: the buffer is full. Unwatch the shard until CatchUp reports it.
	FellBehind
	// MustReset: the position is no longer in the log. Unwatch all shards, call Reset, and watch
	// them again.
	MustReset
)

// State is the state of a watch in one shard.
type State uint8

// The states.
const (
	Idle   State = iota // needs a Watch request
	Asked               // awaiting the response
	Replay              // receiving the history below from
	Live
	Behind // the reader has to catch up first
)

// shard is the watch's position in one shard.
type shard struct {
	state State
	// Once placed is set, next is the offset of the first change not yet received, and generation
	// is the generation of the record before it.
	placed           bool
	next, generation uint64
	// from is the offset of the first live change, and fromGeneration is the generation of the
	// record before it.
	from, fromGeneration uint64
	// base is the first response's from. Changes at or above it may appear both in the snapshot and
	// live.
	base uint64
	// hold buffers live changes until the history is complete. missedAt is the first that did not
	// fit.
	hold                []*Change
	missed              bool
	missedAt, missedGen uint64
	// covered are the parts of the snapshot that are newer than base, by their last key; asOf is
	// the newest of them.
	covered []covered
	asOf    uint64
	// newer holds the snapshot entries that are newer than their page's asOf. newest is their
	// highest offset.
	newer  map[string]uint64
	newest uint64
}

// covered is a snapshot page. It reflects all changes below asOf for keys up to upTo, or for all
// remaining keys if last is set.
type covered struct {
	upTo string
	last bool
	asOf uint64
}

// item is a queued change. With conflation it replaces skipped earlier changes, the first at offset
// since.
type item struct {
	change        *Change
	ordinal       int
	since, before uint64
	skipped       int
}

// Watch is not safe for concurrent use. It identifies its shards by ordinals, numbered from 0.
type Watch struct {
	limit  int64
	shards []shard
	queue  []item
	head   int
	taken  uint64 // items that have left the queue: the number of the first in it
	held   int64
	newest map[string]uint64 // with conflation: the number of each key's item
}

// Start is where a shard's watch begins.
type Start struct{ Offset, Generation uint64 }

// New returns a watch of some shards that holds up to limit bytes. Without starts they begin now.
func New(limit int64, conflate bool, shards int, starts []Start) *Watch {
	w := &Watch{limit: limit, shards: make([]shard, shards)}
	for i, at := range starts {
		w.shards[i] = shard{placed: true, next: at.Offset, generation: at.Generation, base: at.Offset}
	}
	if conflate {
		w.newest = map[string]uint64{}
	}
	return w
}

// State returns the state of a shard.
func (w *Watch) State(ordinal int) State { return w.shards[ordinal].state }

// Placed reports whether every shard's start offset is known.
func (w *Watch) Placed() bool {
	for i := range w.shards {
		if !w.shards[i].placed {
			return false
		}
	}
	return true
}

// Base returns a placed shard's start offset. Every later list reflects the changes below it.
func (w *Watch) Base(ordinal int) uint64 { return w.shards[ordinal].base }

// Ask marks a shard as requested and returns its start. If ok is false, the watch starts now.
func (w *Watch) Ask(ordinal int) (at Start, ok bool) {
	s := &w.shards[ordinal]
	s.state = Asked
	return Start{Offset: s.next, Generation: s.generation}, s.placed
}

// Watched processes the response to a Watch request.
func (w *Watch) Watched(ordinal int, from, generation uint64, how wire.WatchHow) Outcome {
	s := &w.shards[ordinal]
	switch {
	case s.state != Asked:
		return GoOn
	case how == wire.HowReset || how == wire.HowSnapshot, s.placed && from < s.next: // the log was truncated
		return MustReset
	case !s.placed:
		s.placed, s.base = true, from
		s.next, s.generation = from, generation
	}
	s.from, s.fromGeneration = from, generation
	if s.missed && s.missedAt < from {
		s.missedAt, s.missedGen = from, generation
	}
	if how == wire.HowHistory {
		s.state = Replay
		return GoOn
	}
	return w.live(ordinal)
}

// History processes a change from before the live position.
func (w *Watch) History(ordinal int, c *Change) Outcome {
	s := &w.shards[ordinal]
	if s.state != Replay || c.Offset < s.next {
		return GoOn
	}
	if !w.push(ordinal, c, s.generation) {
		return w.fallBehind(s, c.Offset, s.generation)
	}
	s.next, s.generation = c.Offset+1, c.Generation
	return GoOn
}

// Done records that a shard's history is complete.
func (w *Watch) Done(ordinal int) Outcome {
	if w.shards[ordinal].state != Replay {
		return GoOn
	}
	return w.live(ordinal)
}

// live switches a shard to live and queues the held changes.
func (w *Watch) live(ordinal int) Outcome {
	s := &w.shards[ordinal]
	s.state = Live
	if s.from > s.next {
		s.next, s.generation = s.from, s.fromGeneration
	}
	hold := s.hold
	s.hold = nil
	for _, c := range hold {
		w.held -= c.cost()
		if c.Offset >= s.next {
			w.append(ordinal, c, c.Before)
			s.next, s.generation = c.Offset+1, c.Generation
		}
	}
	if s.missed {
		return w.fallBehind(s, s.missedAt, s.missedGen)
	}
	return GoOn
}

// Live processes a live change.
func (w *Watch) Live(ordinal int, c *Change) Outcome {
	s := &w.shards[ordinal]
	switch s.state {
	case Asked, Replay:
		if !s.missed && (!s.placed || c.Offset >= s.next) && (s.state == Asked || c.Offset >= s.from) {
			w.keep(s, c)
		}
	case Live:
		if c.Offset < s.next {
			return GoOn
		}
		if !w.push(ordinal, c, c.Before) {
			return w.fallBehind(s, c.Offset, c.Before)
		}
		s.next, s.generation = c.Offset+1, c.Generation
	case Idle, Behind:
	}
	return GoOn
}

// keep holds a live change until the history is complete.
func (w *Watch) keep(s *shard, c *Change) {
	if w.held > 0 && w.held+c.cost() > w.limit {
		s.missed, s.missedAt, s.missedGen = true, c.Offset, c.Before
		return
	}
	s.hold = append(s.hold, c)
	w.held += c.cost()
}

func (w *Watch) fallBehind(s *shard, at, generation uint64) Outcome {
	w.drop(s)
	s.state, s.next, s.generation = Behind, at, generation
	return FellBehind
}

func (w *Watch) drop(s *shard) {
	for _, c := range s.hold {
		w.held -= c.cost()
	}
	s.hold, s.missed = nil, false
}

// Ended records that a shard's watch was lost or ended by the broker. If it was live, all changes
// below at have arrived.
func (w *Watch) Ended(ordinal int, at Start) {
	s := &w.shards[ordinal]
	if s.state == Live && at.Offset > s.next {
		s.next, s.generation = at.Offset, at.Generation
	}
	if s.state != Behind {
		w.drop(s)
		s.state = Idle
	}
}

// Gap records that a shard's live changes below the given offset are permanently missing.
func (w *Watch) Gap(ordinal int, to uint64) Outcome {
	s := &w.shards[ordinal]
	if s.state == Asked || ((s.state == Replay || s.state == Live) && s.from < to) {
		return MustReset
	}
	return GoOn
}

// Reset discards all state. The next snapshot supersedes the unread changes.
func (w *Watch) Reset() {
	clear(w.queue)
	w.queue, w.head, w.held = nil, 0, 0
	clear(w.newest)
	clear(w.shards)
}

// CanCatchUp reports whether CatchUp would name a shard.
func (w *Watch) CanCatchUp() bool {
	if !w.Eased() {
		return false
	}
	for i := range w.shards {
		if w.shards[i].state == Behind {
			return true
		}
	}
	return false
}

// CatchUp makes lagging shards idle once the buffer is half empty, and calls each for them.
func (w *Watch) CatchUp(each func(ordinal int)) {
	if !w.Eased() {
		return
	}
	for i := range w.shards {
		if s := &w.shards[i]; s.state == Behind {
			s.state = Idle
			each(i)
		}
	}
}

// Listed records a snapshot page, so that live changes that it already reflects are dropped. Pages
// must arrive in key order. It returns false for a page older than the watch, which could lack
// changes.
func (w *Watch) Listed(ordinal int, upTo string, last bool, asOf uint64) bool {
	s := &w.shards[ordinal]
	if !s.placed || asOf < s.base {
		return false
	}
	if n := len(s.covered); n > 0 && s.covered[n-1].asOf == asOf {
		s.covered[n-1].upTo, s.covered[n-1].last = upTo, last
		return true
	}
	if len(s.covered) > 0 || asOf > s.base || !last {
		s.covered = append(s.covered, covered{upTo: upTo, last: last, asOf: asOf})
		s.asOf = max(s.asOf, asOf)
	}
	return true
}

// Newer records a snapshot entry at or above its page's asOf, written while the page was being
// read. That change also arrives live.
func (w *Watch) Newer(ordinal int, key string, offset uint64) {
	s := &w.shards[ordinal]
	if s.newer == nil {
		s.newer = map[string]uint64{}
	}
	s.newer[key], s.newest = offset, max(s.newest, offset)
}

// inSnapshot reports whether the snapshot already reflected the change. If inOrder is set, no older
// change can follow, and obsolete bookkeeping is dropped.
func (s *shard) inSnapshot(c *Change, inOrder bool) bool {
	if at, ok := s.newer[c.Key]; ok && c.Offset <= at {
		return true
	}
	if inOrder && c.Offset > s.newest {
		s.newer = nil
	}
	if len(s.covered) == 0 {
		return false
	}
	if c.Offset >= s.asOf {
		if inOrder {
			s.covered = nil
		}
		return false
	}
	i := sort.Search(len(s.covered), func(i int) bool { return s.covered[i].last || s.covered[i].upTo >= c.Key })
	return i < len(s.covered) && c.Offset < s.covered[i].asOf
}

// Position returns where another watch would resume: before the first unread change. at is the
// lane's position in the shard.
func (w *Watch) Position(ordinal int, at Start) Start {
	s := &w.shards[ordinal]
	pos := Start{Offset: s.next, Generation: s.generation}
	if s.state == Live && at.Offset > s.next {
		pos = at
	}
	for _, it := range w.queue[w.head:] {
		if it.ordinal == ordinal && it.since < pos.Offset {
			pos = Start{Offset: it.since, Generation: it.before}
		}
	}
	return pos
}

// SnapshotAtRisk reports whether a loss at the start of the given generation may have removed
// changes that only the snapshot reflects. The broker checks only the position of the live changes.
// If listing is set, more pages may still arrive from the previous leader.
func (w *Watch) SnapshotAtRisk(ordinal int, generation uint64, listing bool) bool {
	s := &w.shards[ordinal]
	ahead := listing || s.asOf > s.next || (len(s.newer) > 0 && s.newest >= s.next)
	return s.placed && ahead && s.fromGeneration < generation
}
