// SPDX-License-Identifier: Apache-2.0

package group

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
	i.Expiring = parkedExpired || i.Ready > 0 && g.env.expiries.lapsed(g.env.asOf, g.passed.gap)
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
