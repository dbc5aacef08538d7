// SPDX-License-Identifier: Apache-2.0

package group

import "sort"

// This file tells a queue's compaction which messages it must keep.

// Live reports whether a message is outstanding or dead in any group, and so must be kept. See also
// [Groups.MayBeUnmatched].
func (s *Groups) Live(offset uint64) bool {
	for _, g := range s.groups.byID {
		if g.outstanding(offset) {
			return true
		}
		if _, dead := g.dead[offset]; dead {
			return true
		}
	}
	return false
}

// LiveWithin estimates the number of live messages in [from, to). It returns 0 only if there are
// none.
func (s *Groups) LiveWithin(from, to uint64) (n uint64) {
	for _, g := range s.groups.byID {
		m := g.passed.missing(from, to)
		for o := range g.parked {
			if from <= o && o < to {
				m++
			}
		}
		for o := range g.dead {
			if from <= o && o < to {
				m++
			}
		}
		if n = max(n, m); n >= to-from {
			return to - from
		}
	}
	return min(n+s.env.router.keptWithin(span{from, to}), to-from)
}

// Lowest returns the first live offset, or the end of the log.
func (s *Groups) Lowest() uint64 {
	low := s.env.log.end
	for _, g := range s.groups.byID {
		low = min(low, g.oldestKept())
	}
	return low
}

// Span is the offset range [From, To).
type Span struct{ From, To uint64 }

// LiveSpans returns the live offsets in [from, to), in order. Without groups, all are live.
func (s *Groups) LiveSpans(from, to uint64) []Span {
	if len(s.groups.byID) == 0 {
		return []Span{{from, to}}
	}
	all := s.liveSet(from, to)
	s.env.router.addKept(all, span{from, to})
	var out []Span
	for r := range all.all() {
		out = append(out, Span{r.from, r.to})
	}
	return out
}

// LiveTest returns a function that is like [Groups.Live] for offsets below an end, but cheaper if there
// are many groups. It is valid until the groups change.
func (s *Groups) LiveTest(end uint64) func(offset uint64) bool {
	const fewGroups = 16
	if s.Len() <= fewGroups {
		return s.Live
	}
	return s.liveSet(0, end).has
}

// liveSet returns the offsets in [from, to) that are outstanding or dead in any group.
func (s *Groups) liveSet(from, to uint64) *ranges {
	all := new(ranges)
	for _, g := range s.groups.byID {
		for gap := range g.passed.gaps(from, to) {
			all.add(gap.from, gap.to)
		}
		for o := range g.parked {
			if from <= o && o < to {
				all.add(o, o+1)
			}
		}
		for o := range g.dead {
			if from <= o && o < to {
				all.add(o, o+1)
			}
		}
	}
	return all
}

// LiveWithinEach returns an estimate like that of [Groups.LiveWithin] for each span, but visits each parked
// message and dead letter only once. The spans must be in order and must not overlap.
func (s *Groups) LiveWithinEach(spans []Span) []uint64 {
	live := make([]uint64, len(spans))
	if len(spans) == 0 {
		return live
	}
	// Groups with the same filter tend to need the same messages, and other groups different ones.
	type part struct {
		filter string
		span   int
	}
	var filtered []*Group
	unfiltered := make([]uint64, len(spans))
	for _, g := range s.groups.byID {
		if g.filtered() {
			filtered = append(filtered, g)
			continue
		}
		for i, n := range g.liveWithinEach(spans) {
			unfiltered[i] = max(unfiltered[i], n)
		}
	}
	most := map[part]uint64{}
	for _, g := range filtered {
		counts := g.liveWithinEach(spans)
		if counts == nil {
			continue
		}
		filter := g.settings.Filter.String()
		for i, n := range counts {
			if p := (part{filter, i}); n > most[p] {
				live[i] += n - most[p]
				most[p] = n
			}
		}
	}
	for i, x := range spans {
		n := max(live[i], unfiltered[i]) + s.env.router.keptWithin(span{x.From, x.To})
		live[i] = min(n, x.To-x.From)
	}
	return live
}

// liveWithinEach counts the group's outstanding and dead messages in each span. It may return nil for none.
func (g *Group) liveWithinEach(spans []Span) []uint64 {
	if g.passed.gap(spans[0].From) >= spans[len(spans)-1].To && len(g.parked)+len(g.dead) == 0 {
		return nil
	}
	live := make([]uint64, len(spans))
	for i, x := range spans {
		live[i] = g.passed.missing(x.From, x.To)
	}
	count := func(o uint64) {
		if i := sort.Search(len(spans), func(i int) bool { return o < spans[i].To }); i < len(spans) && spans[i].From <= o {
			live[i]++
		}
	}
	for o := range g.parked {
		count(o)
	}
	for o := range g.dead {
		count(o)
	}
	return live
}
