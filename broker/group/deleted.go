// SPDX-License-Identifier: Apache-2.0

package group

import (
	"iter"

	"margay.dev/wire/batch"
)

// A repair deletes ranges of offsets. If it cannot tell how many were used, it skips billions. A group
// settles them once a consumer makes it read that far. Until then, the counts leave them out.

// minReserved is the fewest offsets that a repair skips if it cannot tell where the log ended: the
// records that would fit into the largest segment. Only the length identifies such a gap, because a
// follower derives its gaps from the batches around them.
const minReserved = 1 << 31

// Reserved reports whether the gap of a repair stands for an unknown number of records, possibly none.
func (x Span) Reserved() bool { return x.To-x.From >= minReserved }

// NoteReserved finds the gaps of unknown length among those of repairs. Their offsets do not count as
// lost messages.
func (s *Groups) NoteReserved(gaps []Span) {
	s.env.log.reserved = ranges{}
	for _, x := range gaps {
		if x.Reserved() {
			s.env.log.reserved.add(x.From, x.To)
		}
	}
	s.env.log.addSkips()
}

// addLost settles ascending ranges that the log no longer has. The entries decide what counts, so that
// a replay gives the same totals after the gap itself has left the log.
func (g *Group) addLost(missing []batch.OffsetRange) {
	g.skipDropped(missing)
	var lost, reserved []batch.OffsetRange
	for _, r := range missing {
		for x := range g.env.log.reserved.gaps(r.From, r.To) {
			lost = append(lost, batch.OffsetRange{From: x.from, To: x.to})
		}
		for x := range g.env.log.reserved.all() {
			if both := x.within(span{r.From, r.To}); !both.empty() {
				reserved = append(reserved, batch.OffsetRange{From: both.from, To: both.to})
			}
		}
	}
	for _, e := range batch.Settles(g.id, batch.SettledLost, lost) {
		g.add(e)
	}
	if len(reserved) > 0 {
		g.add(batch.Settled{Group: g.id, How: batch.SettledState, Ranges: reserved})
	}
}

// deletion is why the log deletes messages that a group has not settled.
type deletion uint8

const (
	byLimit    deletion = iota // a limit or damage
	byTrim                     // see [Groups.Trim]
	asObsolete                 // see [Groups.Supersede]
)

func (d deletion) ofDeadLetter() batch.DeadRemoved {
	if d == asObsolete {
		return batch.DeadDiscarded
	}
	return batch.DeadLost
}

// addObsolete settles ascending ranges that a cache's compaction has not kept. What a repair or a skip had
// removed from them keeps its own outcome, because an offset counts only where it is first settled.
func (g *Group) addObsolete(missing []batch.OffsetRange) {
	var holes []batch.OffsetRange
	for x := range g.env.log.deleted.all() {
		for _, r := range missing {
			if both := x.within(span{r.From, r.To}); !both.empty() {
				holes = append(holes, batch.OffsetRange{From: both.from, To: both.to})
			}
		}
	}
	g.addLost(holes)
	for _, e := range batch.Settles(g.id, batch.SettledExpired, missing) {
		g.add(e)
	}
}

// Repaired reports the offsets that repairs have deleted from the log. The spans may overlap.
func (s *Groups) Repaired(deleted []Span) {
	s.env.log.deleted = ranges{}
	s.AddDeleted(deleted)
	s.env.log.addSkips()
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
			g.lose(x.From, x.To, func(uint64) bool { return false }, &relocations{}, byLimit)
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
