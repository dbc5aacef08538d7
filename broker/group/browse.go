// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"container/heap"
	"iter"
	"maps"
	"math"
	"slices"

	"margay.dev/wire/code"
)

// States is a set of states.
type States uint8

// StatesOf returns the set of the given states.
func StatesOf(states ...State) (s States) {
	for _, x := range states {
		s |= 1 << x
	}
	return s
}

// Has reports whether x is in the set.
func (s States) Has(x State) bool { return s&(1<<x) != 0 }

// Standing is a message's position and its state in a group.
type Standing struct {
	Offset   uint64
	Sequence uint64 // batch that it was relocated to, or 0
	Parked   bool   // the group's due time overrides the record's delay
	Started  int64  // when its consumer was allowed to start it (us), or 0
	MessageState
}

// Standings returns a group's messages in the given states, in offset order starting at from. It
// examines at most limit messages. If others remain, more is true and next is where to resume. A
// message held back only by its record's delay is reported as [StateReady].
func (v *View) Standings(name string, from uint64, states States, limit int) (list []Standing, next uint64, more bool) {
	g := v.s.groups.byName[name]
	if g == nil {
		return nil, from, false
	}
	offsets := v.candidates(g, from, states, limit)
	if more = len(offsets) > limit; more {
		offsets = offsets[:limit]
	}
	next = from
	for _, o := range offsets {
		next = o + 1
		if st := v.standing(g, o); states.Has(st.State) {
			list = append(list, st)
		}
	}
	return list, next, more
}

func (v *View) standing(g *Group, offset uint64) Standing {
	st := Standing{Offset: offset, Sequence: v.s.env.log.placeOf(offset)}
	st.MessageState, _ = v.StateOf(g.name, offset)
	_, st.Parked = g.parked[offset]
	if st.State == StateInFlight {
		if c := g.work.claims.byOffset.find(offset); !c.awaitsStart() {
			st.Started = c.started
		}
	}
	return st
}

// candidates returns the lowest offsets that may be in one of the states. It returns more than
// limit offsets if there are that many.
func (v *View) candidates(g *Group, from uint64, states States, limit int) (out []uint64) {
	most := limit + 1
	switch {
	case states.Has(StateReady), states.Has(StateDelayed):
		for o := g.firstMessage(from); o < v.s.env.log.end && len(out) < most; o = g.firstMessage(o + 1) {
			out = append(out, o)
		}
		out = append(out, lowestOf(maps.All(g.parked), from, most)...)
	case states.Has(StateInFlight) && g.work != nil:
		out = lowestOf(g.work.claims.inFlight(), from, most)
	}
	if states.Has(StateDead) {
		out = append(out, lowestOf(maps.All(g.dead), from, most)...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// lowestOf returns the n lowest keys of m that are at least from, in order, using O(n) memory.
func lowestOf[V any](m iter.Seq2[uint64, V], from uint64, n int) []uint64 {
	var h highest
	for o := range m {
		switch {
		case o < from:
		case len(h) < n:
			heap.Push(&h, o)
		case o < h[0]:
			h[0] = o
			heap.Fix(&h, 0)
		}
	}
	slices.SortFunc(h, cmp.Compare[uint64])
	return h
}

// highest is a max-heap.
type highest []uint64

func (h highest) Len() int           { return len(h) }
func (h highest) Less(i, j int) bool { return h[i] > h[j] }
func (h highest) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push is for container/heap.
func (h *highest) Push(x any) { *h = append(*h, x.(uint64)) }

// Pop is for container/heap.
func (h *highest) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}

// Place returns the sequence of the batch that a message was relocated to, or 0.
func (v *View) Place(offset uint64) uint64 { return v.s.env.log.placeOf(offset) }

// Locate is like [View.Place], and also reports whether the log can hold the message. It returns an
// error if that is unknown, because the relocated messages are not indexed.
func (v *View) Locate(offset uint64) (sequence uint64, held bool, _ *code.Error) {
	log := &v.s.env.log
	sequence = log.placeOf(offset)
	switch {
	case sequence != 0 || offset >= log.start:
		return sequence, offset < log.end, nil
	case log.relocated == nil || log.relocated.Ready():
		return 0, false, nil
	case log.damage != nil:
		damage := *log.damage // callers add details
		return 0, false, &damage
	}
	return 0, false, v.s.env.requestIndex()
}

// Has reports whether the group exists.
func (v *View) Has(name string) bool { return v.s.groups.byName[name] != nil }

// claimRank orders claims: the one that was started first is the lowest, and those that await their start are last.
type claimRank struct {
	started int64
	offset  uint64
}

func (r claimRank) compare(o claimRank) int {
	return cmp.Or(cmp.Compare(r.started, o.started), cmp.Compare(r.offset, o.offset))
}

func (c *claim) rank(offset uint64) claimRank {
	if c.awaitsStart() {
		return claimRank{math.MaxInt64, offset}
	}
	return claimRank{c.started, offset}
}

// Running returns up to limit messages in flight, by [Standing.Started] and then by offset. A message that is not
// started has the time [math.MaxInt64] in this order. The list begins after the given time (us) and offset. It
// visits each claim once, and no waiting message.
func (v *View) Running(name string, afterStarted int64, afterOffset uint64, limit int) (list []Standing, more bool) {
	g := v.s.groups.byName[name]
	if g == nil || g.work == nil {
		return nil, false
	}
	after := claimRank{afterStarted, afterOffset}
	highest := claimRank{math.MaxInt64, math.MaxUint64} // no higher claim can be in the result
	var lowest []claimRank
	trim := func() {
		slices.SortFunc(lowest, claimRank.compare)
		if len(lowest) > limit {
			lowest, more = lowest[:limit], true
			highest = lowest[limit-1]
		}
	}
	for offset, c := range g.work.claims.inFlight() {
		rank := c.rank(offset)
		if rank.compare(after) <= 0 || rank.compare(highest) > 0 {
			continue
		}
		lowest = append(lowest, rank)
		if len(lowest) == 2*limit {
			trim()
		}
	}
	trim()
	for _, rank := range lowest {
		list = append(list, v.standing(g, rank.offset))
	}
	return list, more
}
