// SPDX-License-Identifier: Apache-2.0

package process

import (
	"slices"

	"margay.dev/wire"
)

const (
	// maxQueuedBytes bounds the keys and values of the queued records.
	maxQueuedBytes = 4 << 20
	// stateOverhead is the memory of a remembered state, apart from its key and value.
	stateOverhead = 160
)

// input is an owner's queue of records.
type input struct {
	// queue[:head] is the open round. The states of queue[:pinned] are loaded or requested.
	queue        []item
	head, pinned int
	queuedBytes  int
	// window is the present limit of a round's records.
	window int

	received Position  // the position after the queue
	handled  Position  // the position after the open round
	stopped  *obstacle // why queue[head] cannot be passed, or nil
	cut      *Position // where the input was truncated, or nil
	// jumped is a checkpoint that the reader has passed without a record before it, or nil. The owner then
	// finishes its queue and restarts from there, so that the subscription checks that position's generation.
	jumped *Position
}

// item is a record, or a gap if gapEnd is not zero.
type item struct {
	Record
	gapEnd uint64
	lane   *lane  // nil for a gap, and if the lane's checkpoint already covers the record
	state  *State // nil unless the record has a lane and a usable key
}

// memory holds the states that an owner remembers. A stale one makes its commit fail.
type memory struct {
	states map[string]*State
	bytes  int // size of all states
	held   int // size of the pinned states
}

// Wants reports whether the shell may deliver more records.
func (o *Owner) Wants() bool {
	return o.working() && o.stopped == nil && o.jumped == nil && len(o.queue) < 2*o.cfg.RoundRecords && o.queuedBytes < maxQueuedBytes
}

// Deliver queues the next record of the input.
func (o *Owner) Deliver(r Record) {
	if o.cut == nil && o.jumped == nil && o.received.Generation != r.Generation {
		o.checkGeneration(&r)
	}
	if o.cut != nil || o.jumped != nil {
		return
	}
	it := item{Record: r}
	// Every owner must choose the same checkpoint for a record.
	l := o.lanes[int(o.cfg.Shard)%len(o.lanes)]
	if len(r.Key) > 0 {
		l = o.lanes[o.cfg.ShardOf(r.Key)]
	}
	if r.Offset >= l.stored.Position.Offset {
		it.lane = l
	}
	o.queue = append(o.queue, it)
	o.queuedBytes += len(r.Key) + len(r.Value)
	o.received, o.idleTicks = Position{r.Offset + 1, r.Generation}, 0
}

// checkGeneration sets o.cut or o.jumped if a record's generation is newer than that of a checkpoint ahead of
// the reader. The subscription vouches only for the lowest checkpoint.
func (o *Owner) checkGeneration(r *Record) {
	for _, l := range o.lanes {
		at := l.stored.Position
		switch older := at.Generation != 0 && at.Generation < r.Generation; {
		case !older, at.Offset <= o.received.Offset:
		case r.Offset < at.Offset: // the input has lost the records that this checkpoint covers
			o.cut = new(o.received)
		case o.jumped == nil || at.Offset < o.jumped.Offset: // its last records have expired, or were lost
			o.jumped = new(at)
		}
	}
}

// Gap reports that the input's offsets [from, to) were deleted, or cannot be read.
func (o *Owner) Gap(from, to uint64) {
	if to > o.received.Offset && o.jumped == nil {
		o.queue = append(o.queue, item{Offset: max(from, o.received.Offset), gapEnd: to})
		o.received, o.idleTicks = Position{Offset: to}, 0
	}
}

// Cut reports that the input was truncated at an offset, so that later offsets may have other records now.
func (o *Owner) Cut(at uint64) {
	if o.cut == nil {
		o.cut = &Position{Offset: at}
	}
}

// canHaveState reports whether the cache can store a state under a record's key.
func (o *Owner) canHaveState(key []byte) bool {
	return len(key) > 0 && len(key) <= o.cfg.Limits.Key && !IsReserved(key)
}

// pinAhead gives the records of the open round and of the next one their states.
func (o *Owner) pinAhead() {
	for ; o.pinned < min(len(o.queue), 2*o.window); o.pinned++ {
		it := &o.queue[o.pinned]
		if it.lane == nil || !o.canHaveState(it.Key) {
			continue
		}
		s := o.states[string(it.Key)]
		if s == nil {
			s = &State{key: string(it.Key), lane: it.lane}
			o.states[s.key] = s
			o.bytes += s.size()
			s.lane.unread = append(s.lane.unread, s)
		}
		it.state = s
		o.pin(s)
	}
}

// readStates requests the unknown states. Above the memory limit, it reads only the one that the handler needs next.
func (o *Owner) readStates() {
	o.pinAhead()
	for _, l := range o.lanes {
		if l.reading || len(l.unread) == 0 {
			continue
		}
		n := min(len(l.unread), wire.MaxGetKeys)
		if o.held > max(o.cfg.Memory, maxQueuedBytes) {
			i := -1
			if o.head < o.pinned {
				i = slices.Index(l.unread, o.queue[o.head].state)
			}
			if i < 0 {
				continue
			}
			l.unread[0], l.unread[i], n = l.unread[i], l.unread[0], 1
		}
		a := &Read{Shard: l.shard, Keys: make([]string, n), states: slices.Clone(l.unread[:n])}
		for i, s := range a.states {
			a.Keys[i] = s.key
		}
		l.unread, l.reading = slices.Delete(l.unread, 0, n), true
		o.actions = append(o.actions, a)
	}
}

func (o *Owner) loadStates(l *lane, states []*State, entries []Entry) {
	for i, e := range entries {
		s := states[i]
		s.version, s.generation, s.loaded = e.Version, e.Generation, true
		o.setValue(s, e.Value)
	}
	l.unread, l.reading = slices.Insert(l.unread, 0, states[len(entries):]...), false
	o.evict()
}

func (s *State) size() int { return stateOverhead + len(s.key) + len(s.Value) }

// setValue changes a pinned state.
func (o *Owner) setValue(s *State, value []byte) {
	growth := len(value) - len(s.Value)
	o.bytes += growth
	o.held += growth
	s.Value = value
}

func (o *Owner) pin(s *State) {
	if s.pins == 0 {
		o.held += s.size()
	}
	s.pins++
}

func (o *Owner) unpin(s *State) {
	s.pins--
	if s.pins > 0 {
		return
	}
	o.held -= s.size()
	// No commit checks a state that stays absent, so a remembered one would hide an outside write.
	if s.Value == nil {
		o.forget(s)
	}
}

func (o *Owner) forget(s *State) {
	o.bytes -= s.size()
	delete(o.states, s.key)
}

// evict forgets half of the unpinned states if they exceed the limit. The versions choose the older half, so
// the result does not depend on the map's order.
func (o *Owner) evict() {
	for o.bytes-o.held > o.cfg.Memory {
		versions := make([][]uint64, len(o.lanes))
		for _, s := range o.states {
			if s.pins == 0 {
				versions[s.lane.shard] = append(versions[s.lane.shard], s.version)
			}
		}
		for _, v := range versions {
			slices.Sort(v)
		}
		for _, s := range o.states {
			if v := versions[s.lane.shard]; s.pins == 0 && s.version <= v[(len(v)-1)/2] {
				o.forget(s)
			}
		}
	}
}
