// SPDX-License-Identifier: Apache-2.0

package group

// While the shard's time is held, it is earlier than the true time by an unknown amount, and it jumps
// forward when the hold ends. Durations are right until then, so groups keep working:
//
//   - A message that is due by the held time is truly due, and is delivered.
//   - A message with a TTL may have expired, so it waits (Q3).
//   - The claims and backoffs that began during the hold move forward with the jump.

// HoldTime starts a hold, before the first step. resumed means that the log was last written during
// a hold too, so that any of its backoffs may have begun in one.
func (s *Groups) HoldTime(resumed bool) {
	s.env.timeHeld = true
	if resumed {
		return
	}
	for _, g := range s.groups.byID {
		g.dueBeforeHold = map[uint64]int64{}
		for offset, a := range g.parked {
			g.dueBeforeHold[offset] = a.Due
		}
	}
}

// ConfirmTime ends the hold, within a step at the confirmed time. held is what the held time would be.
// It appends entries only if mayAppend is true, which it must be if the hold has appended any.
func (s *Groups) ConfirmTime(held int64, mayAppend bool) {
	s.env.timeHeld = false
	s.reaper.interrupt()
	s.env.dirty = true
	jump := s.env.asOf - held
	for _, g := range s.groups.inOrder() {
		if mayAppend {
			g.postponeBackoffs(held, jump)
		}
		g.dueBeforeHold = nil
		if g.throttle != nil {
			g.throttle.postpone(jump)
		}
		if g.work != nil {
			g.work.claims.postpone(jump)
			g.reload() // for the new due times, and the messages that waited
		}
	}
}

// postponeBackoffs moves the ends of the backoffs that began during the hold.
func (g *Group) postponeBackoffs(held, jump int64) {
	for _, offset := range sortedKeys(g.parked) {
		a := g.parked[offset]
		if a.Retry && a.Due > held && a.Due != g.dueBeforeHold[offset] {
			a.Due += jump
			g.add(a)
		}
	}
}

// postpone moves every deadline. A hold begins with the generation, so all claims began during it.
func (t *claimTable) postpone(jump int64) {
	for _, c := range t.byOffset.all() {
		c.deadline += jump
	}
	for i := range t.deadlines.runs {
		t.deadlines.runs[i].deadline += jump
	}
	for i := range t.deadlines.other {
		t.deadlines.other[i].deadline += jump
	}
}

// withhold drops a message with a TTL from the backlog until the reload that ends the hold. Its key
// stays locked, so that the key's later messages do not overtake it.
func (b *backlog) withhold(it *item) {
	if !b.g.holds(it) {
		b.hold(it.key)
	}
}
