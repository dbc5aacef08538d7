// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/bits"
	"sort"
)

// Depth counts the messages that are outstanding in at least one group. Each counts once.
func (s *Groups) Depth() uint64 {
	end := s.env.log.end
	var unpassed ranges
	for _, g := range s.groups.byID {
		if s.Len() == 1 {
			return g.backlogSize()
		}
		for gap := range g.passed.gaps(0, end) {
			unpassed.add(gap.from, gap.to)
		}
	}
	// Adding a million parked messages to the ranges would block the shard for a second.
	parked := map[uint64]uint64{} // a sparse bitmap, by offset/64
	for _, g := range s.groups.byID {
		for o := range g.parked {
			if !unpassed.has(o) {
				parked[o/64] |= 1 << (o % 64)
			}
		}
	}
	n := unpassed.total()
	for x := range s.env.log.deletedSpans() {
		n -= x.to - x.from - unpassed.missing(x.from, x.to)
	}
	for _, word := range parked {
		n += uint64(bits.OnesCount64(word))
	}
	return n
}

// LiveWithinEach returns [Groups.LiveWithin] for each span, but visits each parked message and dead
// letter only once. The spans must be in order and must not overlap.
func (s *Groups) LiveWithinEach(spans []Span) []uint64 {
	live, inGroup := make([]uint64, len(spans)), make([]uint64, len(spans))
	count := func(o uint64) {
		if i := sort.Search(len(spans), func(i int) bool { return o < spans[i].To }); i < len(spans) && spans[i].From <= o {
			inGroup[i]++
		}
	}
	for _, g := range s.groups.byID {
		for i, x := range spans {
			inGroup[i] = g.passed.missing(x.From, x.To)
		}
		for o := range g.parked {
			count(o)
		}
		for o := range g.dead {
			count(o)
		}
		for i, x := range spans {
			live[i] = min(max(live[i], inGroup[i]), x.To-x.From)
		}
	}
	return live
}
