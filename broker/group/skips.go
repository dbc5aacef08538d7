// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
)

// A skip takes offsets that never had a message. A group settles one when its loader reads it, because its
// cursor could not pass it otherwise. The router passes it like the messages of other groups. Until then, the
// counts leave out the skips that the shard lists, like a repair's reserved offsets. They include the others, and
// are then not exact.

// NoteSkips replaces the committed skips that the shard lists. It keeps the slice.
func (s *Groups) NoteSkips(skips []batch.OffsetRange) {
	log := &s.env.log
	if slices.Equal(log.listed, skips) { // most skips of an import are not listed
		return
	}
	for x := range log.skips.all() {
		log.deleted.remove(x.from, x.to)
		log.reserved.remove(x.from, x.to)
	}
	log.skips, log.listed = ranges{}, skips
	log.addSkips()
}

// NoteRestoreSkips replaces the skips that cover the offsets of lost messages. It keeps the slice.
func (s *Groups) NoteRestoreSkips(skips []batch.OffsetRange) { s.env.log.restoreSkips = skips }

// insideRestoreSkip reports whether a position follows a message that a restore may have lost.
func (l *logView) insideRestoreSkip(position uint64) bool {
	return slices.ContainsFunc(l.restoreSkips, func(r batch.OffsetRange) bool { return r.From < position && position < r.To })
}

// NoteUnlistedSkips sets the offset at or before which every skip ends that the shard does not list.
func (s *Groups) NoteUnlistedSkips(below uint64) { s.env.log.unlistedBelow = below }

// addSkips puts the listed skips into the sets that have them.
func (l *logView) addSkips() {
	for _, r := range l.listed {
		l.skips.add(r.From, r.To)
		l.deleted.add(r.From, r.To)
		l.reserved.add(r.From, r.To)
	}
}

// settleSkips settles the outstanding offsets of the skips among some batches. They count as nothing.
func (g *Group) settleSkips(batches []batch.Batch) {
	var skipped []batch.OffsetRange
	for _, b := range batches {
		if !b.IsSkip() {
			continue
		}
		g.passed.eachGap(b.BaseOffset(), min(b.NextOffset(), g.routedEnd()), func(gap span) {
			skipped = append(skipped, batch.OffsetRange{From: gap.from, To: gap.to})
		})
	}
	for _, e := range batch.Settles(g.id, batch.SettledState, joined(skipped)) {
		g.add(e)
	}
}

// firstMessage returns the first offset from one on that the group has not passed, and that is in no listed skip.
func (g *Group) firstMessage(from uint64) uint64 {
	at := g.passed.gap(from)
	for g.env.log.skips.has(at) {
		at = g.passed.gap(g.env.log.skips.gap(at))
	}
	return at
}

// lowestMessage is like [state.lowest], and passes the listed skips.
func (g *Group) lowestMessage() uint64 {
	low := min(g.firstMessage(0), g.env.log.end)
	for o := range g.parked {
		low = min(low, o)
	}
	return low
}
