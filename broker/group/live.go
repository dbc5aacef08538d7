// SPDX-License-Identifier: Apache-2.0

package group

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

// Changes counts how often a group was created, deleted, moved or given a filter, and the rollbacks. Only such a
// change makes a settled message live again.
func (s *Groups) Changes() uint64 { return s.env.router.changes }

// LiveWithin estimates the number of live messages in [from, to). It returns 0 only if there are
// none.
func (s *Groups) LiveWithin(from, to uint64) (n uint64) {
	if s.Len() == 0 {
		stored := span{max(from, s.env.log.start), to}
		return stored.len() - s.env.dropped.count(stored)
	}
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

// LiveSpans returns the live offsets in [from, to), in order. Without groups, all but the dropped are live.
func (s *Groups) LiveSpans(from, to uint64) []Span {
	if len(s.groups.byID) == 0 {
		return s.env.dropped.outside(span{from, to})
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
	s.eachLive(span{from, to}, func(x span) { all.add(x.from, x.to) })
	return all
}

// eachLive calls f with the offsets in a span that are outstanding or dead, for one group after the other.
func (s *Groups) eachLive(offsets span, f func(span)) {
	for _, g := range s.groups.byID {
		g.passed.eachGap(offsets.from, offsets.to, f)
		for o := range g.parked {
			if offsets.has(o) {
				f(span{o, o + 1})
			}
		}
		for o := range g.dead {
			if offsets.has(o) {
				f(span{o, o + 1})
			}
		}
	}
}
