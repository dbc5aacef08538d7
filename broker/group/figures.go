// SPDX-License-Identifier: Apache-2.0

package group

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
)

// This file counts the messages of the groups, and decides whether the counts are exact.

// count sets the figures of i that describe waiting and claimed messages. If in doubt, a message counts as ready.
func (g *Group) count(i *Info) {
	if g.work != nil {
		i.InFlight = 0
		for range g.work.claims.inFlight() {
			i.InFlight++
		}
	}
	parkedLater, parkedExpired := g.countParked()
	delayed, complete := g.delayedByLoader()
	if !complete {
		var later uint64
		later, complete = g.env.delayIndex.delayed(g)
		if complete || later+parkedLater > delayed {
			delayed = later + parkedLater
		}
	}
	waiting := max(g.backlogSize(), i.InFlight) - i.InFlight
	i.Delayed = min(delayed, waiting)
	i.Ready = waiting - i.Delayed
	i.Uncounted = !complete && waiting > 0
	i.Unrouted = g.filtered() && g.passed.gap(g.routedEnd()) < g.env.log.end
	// A record's TTL outlasts its own delay, so only a ready or a parked message can have expired.
	i.Expiring = parkedExpired || (i.Ready > 0 && g.env.expiries.lapsed(g.env.asOf, g.passed.gap))
	// Nothing delays or claims a skipped offset, so it counts as ready.
	i.Sparse = i.Ready > 0 && g.firstMessage(0) < g.env.log.unlistedBelow
	i.Exact = !i.Uncounted && !i.Unrouted && !i.Expiring && !i.Sparse
}

// countParked counts the parked messages that are not yet due, and reports whether one has expired unclaimed.
func (g *Group) countParked() (later uint64, expired bool) {
	for offset, a := range g.parked {
		if a.Due > g.env.asOf {
			later++
		}
		if a.Expires != 0 && a.Expires <= g.env.asOf && (g.work == nil || !g.claimed(offset)) {
			expired = true
		}
	}
	return later, expired
}

// delayedByLoader counts the delayed messages that an active group has read, including parked ones. Unless
// complete is true, there may be more.
func (g *Group) delayedByLoader() (n uint64, complete bool) {
	w := g.work
	if w == nil || !w.loader.loaded {
		return 0, false
	}
	if due := w.backlog.later.due(); due != 0 && due <= g.env.asOf { // only a turn moves them on
		return 0, false
	}
	n = uint64(w.backlog.later.len()) + w.loader.unloaded
	if w.loader.unloaded > 0 { // some of those may have been settled since
		return n, false
	}
	scan := w.loader.scan
	if g.filtered() { // the messages of other groups do not wake its loader
		scan = g.passed.gap(scan)
	}
	if g.env.log.inStore(scan) {
		return n + g.env.tierIndex.delayed(g, scan), g.env.tierIndex.to >= g.env.log.end
	}
	return n, scan >= g.env.log.end
}

// UnmatchedExact reports whether [Groups.Unmatched] is final. Otherwise it may be too low, because messages are
// yet to be compared with the filters, or too high, because a new group may select some or they have expired.
func (s *Groups) UnmatchedExact() bool {
	r := s.env.router
	if !r.keepsUnmatched() {
		return true
	}
	if !r.unmatched.unknown.within(span{0, s.env.log.end}).empty() {
		return false
	}
	for _, g := range r.waiting {
		if g.awaitsRouting() && g.unrouted.has(r.unmatched.first(g.unrouted.from)) {
			return false
		}
	}
	return !s.env.expiries.lapsed(s.env.asOf, r.unmatched.first)
}

// CountAt calls count outside a step, as if the shard's time were at (us). An idle shard is not stepped, so its own
// time may be hours old. The next step must not be earlier.
func (s *Groups) CountAt(at int64, count func()) {
	stepped := s.env.asOf
	s.env.asOf = max(stepped, at)
	count()
	s.env.asOf = stepped // only a step may move the time of claims and deliveries
}

// shortGap is the longest run of a filtered group's messages that [Groups.Depth] counts one by one.
const shortGap = 8

// Depth counts the messages that are outstanding in at least one group. Each counts once.
func (s *Groups) Depth() uint64 {
	end := s.env.log.end
	var unpassed ranges
	// Adding a million single messages to the ranges would block the shard for a second.
	single := map[uint64]uint64{} // a sparse bitmap, by offset/64
	var scattered []*Group
	for _, g := range s.groups.byID {
		if s.Len() == 1 {
			return g.backlogSize()
		}
		if g.filtered() {
			scattered = append(scattered, g)
		}
		g.passed.eachGap(0, end, func(gap span) {
			if !g.filtered() || gap.len() > shortGap {
				unpassed.add(gap.from, gap.to)
			}
		})
	}
	add := func(o uint64) {
		if !unpassed.has(o) {
			single[o/64] |= 1 << (o % 64)
		}
	}
	for _, g := range scattered {
		g.passed.eachGap(0, end, func(gap span) {
			for o := gap.from; o < gap.to && gap.len() <= shortGap; o++ {
				add(o)
			}
		})
	}
	for _, g := range s.groups.byID {
		for o := range g.parked {
			add(o)
		}
	}
	n := unpassed.total()
	for x := range s.env.log.deletedSpans() {
		n -= x.to - x.from - unpassed.missing(x.from, x.to)
	}
	for _, word := range single {
		n += uint64(bits.OnesCount64(word))
	}
	return n
}

// DeadLetterCount returns the sum of the groups' dead letters.
func (s *Groups) DeadLetterCount() (n uint64) {
	for _, g := range s.groups.byID {
		n += uint64(len(g.dead))
	}
	return n
}

// Holder describes what makes a queue keep the most messages, and the remedy. It compares numbers of
// messages, because their sizes are known only in total.
func (s *Groups) Holder() string {
	if s.Len() == 0 {
		return "it has no group: create one, or purge the queue"
	}
	var most uint64
	holder := "it keeps messages that are yet to be committed or compacted: wait"
	consider := func(n uint64, format string, args ...any) {
		if n > most {
			most, holder = n, fmt.Sprintf(format, args...)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.groups.byName)) {
		g := s.groups.byName[name]
		unsettled, dead := g.backlogSize(), uint64(len(g.dead))
		if g.settings.Paused {
			consider(unsettled, "group %q is paused, with %d unsettled messages: resume it, or delete it", name, unsettled)
		}
		consider(unsettled, "group %q has %d unsettled messages: consume them, or delete the group", name, unsettled)
		consider(dead, "group %q has %d dead letters: redrive or discard them", name, dead)
	}
	consider(s.Unmatched(), "no group selects %d of its messages: create a group for them, or purge the queue", s.Unmatched())
	var replies uint64
	s.Replies(func(_, _ uint64) { replies++ })
	consider(replies, "it keeps %d replies for their callers: wait until they expire", replies)
	return holder
}
