// SPDX-License-Identifier: Apache-2.0

package group

import "iter"

// A repair deletes ranges of offsets. If it cannot tell how many were used, it skips billions. A group
// settles them as lost once a consumer makes it read that far. Until then, the counts leave them out.

// Repaired reports the offsets that repairs have deleted from the log. The spans may overlap.
func (s *Groups) Repaired(deleted []Span) {
	s.env.log.deleted = ranges{}
	s.AddDeleted(deleted)
}

// AddDeleted adds to the offsets of [Groups.Repaired].
func (s *Groups) AddDeleted(deleted []Span) { s.env.log.addDeleted(deleted) }

func (l *logView) addDeleted(deleted []Span) {
	for _, x := range deleted {
		if x.From < x.To {
			l.deleted.add(x.From, x.To)
		}
	}
}

// LoseSpans is like [Groups.Lose] for offsets in the middle of the log. A scan would not find the messages
// that are already loaded, await a retry or are dead letters.
func (s *Groups) LoseSpans(lost []Span) {
	for _, g := range s.groups.inOrder() {
		for _, x := range lost {
			g.lose(x.From, x.To, func(uint64) bool { return false }, nil)
		}
	}
}

// Deleted counts the offsets between the log's start and end that repairs have deleted.
func (s *Groups) Deleted() (n uint64) {
	for x := range s.env.log.deletedSpans() {
		n += x.to - x.from
	}
	return n
}

// deletedSpans yields the deleted offsets between the log's start and end. An offset below the start
// is either settled or that of a relocated message, which exists.
func (l *logView) deletedSpans() iter.Seq[span] {
	return func(yield func(span) bool) {
		for x := range l.deleted.all() {
			x = span{from: max(x.from, l.start), to: min(x.to, l.end)}
			if x.from < x.to && !yield(x) {
				return
			}
		}
	}
}

// inHole reports whether an offset is in one of [logView.deletedSpans].
func (l *logView) inHole(offset uint64) bool { return offset >= l.start && l.deleted.has(offset) }

// backlogSize counts the messages that exist and are outstanding in the group.
func (g *Group) backlogSize() uint64 {
	n := g.unsettled(g.env.log.end)
	for x := range g.env.log.deletedSpans() {
		n -= g.passed.missing(x.from, x.to)
	}
	return n
}
