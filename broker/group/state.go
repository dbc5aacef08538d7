// SPDX-License-Identifier: Apache-2.0

package group

import (
	"maps"

	"margay.dev/wire/batch"
)

// state is the part of a group that log entries determine.
type state struct {
	undo groupUndo

	id       uint64
	name     string
	resets   uint32
	created  int64
	updated  int64
	settings *batch.GroupSettings
	totals   batch.GroupTotals
	// stableAt is the high-water mark at which the group's creation, latest reset or deletion is
	// committed. Nothing is delivered before then: deliveries carry the reset count in their
	// fencing tokens, and a failover could take it back.
	stableAt uint64

	passed ranges
	parked map[uint64]batch.Attempt
	dead   map[uint64]batch.Dead

	filterFrom uint64               // see [batch.Group.FilterFrom]
	earlier    []batch.FilterPeriod // shared with entries, so no element may change
	position   uint64               // the group has settled or parked nothing from this offset on
	unrouted   span                 // offsets that are yet to be compared with the filter; see [router]
}

// describe copies the settings, totals and update time from an entry.
func (s *state) describe(e batch.Group) {
	settings := e.Settings
	s.settings, s.totals, s.updated = &settings, e.Totals, e.Updated
	s.filterFrom, s.earlier = e.FilterFrom, e.Earlier
}

// begin positions the group at the entry's cursor, with nothing outstanding below it.
func (s *state) begin(e batch.Group) {
	s.describe(e)
	s.resets = e.Resets
	s.passed, s.parked = ranges{low: e.Cursor}, nil
	s.position, s.unrouted = e.Cursor, span{}
	if s.filtered() {
		s.unrouted = span{e.Cursor, endless}
	}
	dead := maps.Clone(s.dead)
	maps.DeleteFunc(dead, func(o uint64, _ batch.Dead) bool { return o >= e.Cursor })
	s.dead = dead
}

// pass adds [from, to) to the passed offsets and returns how many were new.
func (s *state) pass(from, to uint64) (n uint64) {
	return s.passWithPosition(from, to, max(s.position, to))
}

func (s *state) passWithPosition(from, to, position uint64) (n uint64) {
	was := s.position
	s.position = position
	if !s.undo.on() {
		n = s.passed.missing(from, to)
		s.passed.add(from, to)
		return n
	}
	var added []span
	for gap := range s.passed.gaps(from, to) {
		added = append(added, gap)
		n += gap.to - gap.from
	}
	if n == 0 && position == was {
		return 0
	}
	s.passed.add(from, to)
	s.undo.note(func() {
		s.position = was
		for _, a := range added {
			s.passed.remove(a.from, a.to)
		}
	})
	return n
}

// unpark removes a message from the parked set and reports whether it was there.
func (s *state) unpark(offset uint64) bool {
	was, ok := s.parked[offset]
	if ok {
		delete(s.parked, offset)
		s.undo.note(func() { s.setParked(was) })
	}
	return ok
}

func (s *state) setParked(a batch.Attempt) {
	if s.parked == nil {
		s.parked = map[uint64]batch.Attempt{}
	}
	s.parked[a.Offset] = a
}

// count changes the totals.
func (s *state) count(change func(*batch.GroupTotals)) {
	was := s.totals
	s.undo.note(func() { s.totals = was })
	change(&s.totals)
	if s.undo.on() {
		change(&s.undo.g.recent)
	}
}

// skipsDeleted reports whether an entry passes offsets that were deleted before the group began; see
// [Group.skip]. A checkpoint calls them lost, because it has [batch.SettledState] for all others.
func skipsDeleted(e batch.Settled, checkpoint bool) bool {
	if checkpoint {
		return e.How == batch.SettledLost
	}
	return e.How == batch.SettledState
}

func (s *state) applySettled(e batch.Settled, checkpoint bool) {
	if skipsDeleted(e, checkpoint) {
		// The position must stay, or compaction would decide from where a new filter applies.
		for _, r := range e.Ranges {
			s.passWithPosition(r.From, r.To, s.position)
		}
		return
	}
	var n uint64
	for _, r := range e.Ranges {
		n += s.pass(r.From, r.To)
		for _, o := range s.parkedWithin(r.From, r.To) {
			s.unpark(o)
			n++
		}
	}
	if checkpoint || n == 0 {
		return
	}
	s.count(func(t *batch.GroupTotals) {
		switch e.How {
		case batch.SettledState: // it was counted when it happened
		case batch.SettledAcked:
			t.Acked += n
		case batch.SettledExpired:
			t.Expired += n
		case batch.SettledCancelled:
			t.Cancelled += n
		case batch.SettledLost:
			t.Lost += n
		}
	})
}

// parkedWithin lists the parked messages of [from, to).
func (s *state) parkedWithin(from, to uint64) (out []uint64) {
	if len(s.parked) == 0 {
		return nil
	}
	if to-from <= uint64(len(s.parked)) {
		for o := from; o < to; o++ {
			if _, ok := s.parked[o]; ok {
				out = append(out, o)
			}
		}
		return out
	}
	for o := range s.parked {
		if from <= o && o < to {
			out = append(out, o)
		}
	}
	return out
}

func (s *state) applyAttempt(e batch.Attempt, checkpoint bool) {
	was, parked := s.parked[e.Offset]
	ended := uint64(e.Count)
	e.Count = 0
	s.undo.note(func() {
		if parked {
			s.parked[e.Offset] = was
		} else {
			delete(s.parked, e.Offset)
		}
	})
	s.setParked(e)
	s.pass(e.Offset, e.Offset+1)
	if !checkpoint && ended > 0 {
		s.count(func(t *batch.GroupTotals) { t.Attempts += ended })
	}
}

func (s *state) applyDead(e batch.Dead, checkpoint bool) {
	was, dead := s.dead[e.Offset]
	s.undo.note(func() {
		if !dead {
			delete(s.dead, e.Offset)
			return
		}
		s.dead[e.Offset] = was
		s.undo.revoke(e.Offset) // it may have been redriven and delivered since
	})
	if e.Removed != batch.DeadKept {
		delete(s.dead, e.Offset)
	} else {
		if s.dead == nil {
			s.dead = map[uint64]batch.Dead{}
		}
		s.dead[e.Offset] = e
		s.unpark(e.Offset)
		s.pass(e.Offset, e.Offset+1)
	}
	if checkpoint {
		return
	}
	s.count(func(t *batch.GroupTotals) {
		switch e.Removed {
		case batch.DeadKept:
			t.Dead++
			if e.Reason != batch.DeadExpired {
				t.Attempts++
			}
		case batch.DeadRedriven:
			t.Redriven++
		case batch.DeadDiscarded:
			t.Discarded++
		case batch.DeadLost:
			t.Lost++
		}
	})
}

const maxRangesEntry = 8192 // ranges of one entry

func (g *Group) entries() []batch.Entry {
	out := []batch.Entry{g.entry()}
	out = g.appendPassed(out, span{0, g.position}, batch.SettledState)
	// What the router has passed beyond the position must stay open to a change of the filter.
	if !g.filtered() {
		out = g.appendPassed(out, span{g.position, endless}, batch.SettledLost)
	}
	for _, o := range sortedKeys(g.parked) {
		out = append(out, g.parked[o])
	}
	for _, o := range sortedKeys(g.dead) {
		out = append(out, g.dead[o])
	}
	return out
}

// appendPassed appends entries for the passed offsets in a span, except those that the cursor covers.
func (g *Group) appendPassed(out []batch.Entry, offsets span, how batch.How) []batch.Entry {
	var some []batch.OffsetRange
	for r := range g.passed.all() {
		if r.from >= offsets.to {
			break
		}
		part := r.within(offsets)
		if r.from == 0 || part.empty() {
			continue
		}
		some = append(some, batch.OffsetRange{From: part.from, To: part.to})
		if len(some) == maxRangesEntry {
			out = append(out, batch.Settled{Group: g.id, How: how, Ranges: some})
			some = nil
		}
	}
	if len(some) > 0 {
		out = append(out, batch.Settled{Group: g.id, How: how, Ranges: some})
	}
	return out
}

// entry describes the group as it is.
func (g *Group) entry() batch.Group {
	return batch.Group{
		ID: g.id, Name: g.name, Resets: g.resets, Created: g.created, Updated: g.updated, Settings: *g.settings,
		Cursor: g.cursor(), Totals: g.totals, FilterFrom: g.filterFrom, Earlier: g.earlier,
	}
}

// unsettled returns the number of outstanding messages.
func (s *state) unsettled(end uint64) uint64 {
	n := s.passed.missing(0, end)
	return n + uint64(len(s.parked))
}

// outstanding reports whether a message is neither settled nor dead.
func (s *state) outstanding(offset uint64) bool {
	if !s.passed.has(offset) {
		return true
	}
	_, parked := s.parked[offset]
	return parked
}

// lowest returns the first outstanding offset, or end.
func (s *state) lowest(end uint64) uint64 {
	low := min(s.passed.gap(0), end)
	for o := range s.parked {
		low = min(low, o)
	}
	return low
}

// keyed reports whether the backlog must queue each key's messages separately.
func (s *state) keyed() bool {
	return s.settings.OrderByKey || s.settings.FairKeys || limitsKeys(s.settings.Throttle)
}

// holds reports whether a message still locks its key from a failed attempt.
func (s *state) holds(it *item) bool {
	return it.parked && s.settings.OrderByKey && s.parked[it.offset].Retry
}

func (s *state) itemOfParked(a batch.Attempt) item {
	it := item{
		offset: a.Offset, to: a.Offset + 1, at: max(a.Due, a.AppendTime), appended: a.AppendTime, expires: a.Expires, level: a.Priority,
		parked: true,
	}
	if s.keyed() {
		it.key = a.Key
	}
	return it
}
