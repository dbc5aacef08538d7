// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"time"
)

var epoch = time.Date(2031, time.May, 4, 0, 0, 0, 0, time.UTC)

// clock measures intervals.
func (w *world) clock() time.Time { return epoch.Add(w.now) }

// wall is the true time of day. It can step in both directions, on all nodes at once.
func (w *world) wall() time.Time { return epoch.Add(w.now + w.skew) }

// wallStep is a change of the wall clock's offset.
type wallStep struct{ at, skew time.Duration }

func (w *world) setSkew(skew time.Duration) {
	w.skew, w.walls = skew, append(w.walls, wallStep{w.now, skew})
}

// maxSkew returns the greatest offset of the wall clock up to a time.
func (w *world) maxSkew(until time.Duration) (skew time.Duration) {
	for _, x := range w.walls {
		if x.at <= until {
			skew = max(skew, x.skew)
		}
	}
	return skew
}

// undoClockStep undoes a backward step of the wall clock before a cache reopens. Otherwise a key
// whose expiry was read but not yet written would return, which guarantee C2 allows and the checker
// does not.
func (w *world) undoClockStep() {
	for _, l := range w.ledgers {
		if most := w.maxSkew(w.now); w.skew < most && l.plan.cachers > 0 {
			if _, s := w.leading(l.plan); s == nil {
				w.setSkew(most)
			}
		}
	}
}

// wallAtLeast returns a lower bound on a shard's time during a span, in microseconds.
func (w *world) wallAtLeast(s span) int64 {
	if s.to < 0 {
		s.to = w.now
	}
	var skew time.Duration
	for _, x := range w.walls {
		if x.at <= s.from {
			skew = x.skew
		}
	}
	least := s.from + skew
	for _, x := range w.walls {
		if x.at > s.from && x.at <= s.to {
			least = min(least, x.at+x.skew)
		}
	}
	return epoch.Add(least).UnixMicro()
}

// wallAtMost returns the upper bound, or zero if the span has not ended. A shard's time keeps
// running after the wall clock steps back.
func (w *world) wallAtMost(s span) int64 {
	if s.to < 0 {
		return 0
	}
	return epoch.Add(s.to + w.maxSkew(s.to)).UnixMicro()
}

// wall is the node's own wall clock.
func (n *node) wall() time.Time { return n.w.wall().Add(n.skew) }

// stepClock sets one node's wall clock far ahead or back. It may then make that node lead, or
// restart it. Each run has at most one node with a wrong clock.
func (w *world) stepClock(n *node) {
	n = cmp.Or(w.wrongClock, n)
	w.wrongClock = n
	n.skew = time.Duration(oneOf(w.rng, 1, 1, -1)) * w.between(longest+time.Second, 2*time.Minute)
	w.logf("the clock of %s is off by %s", n.name, n.skew)
	w.after(w.faultEnd(3*time.Second)-w.now, "clock", func() {
		w.logf("the clock of %s is corrected", n.name)
		n.skew = 0
	})
	l := oneOf(w.rng, w.ledgers...)
	w.after(w.between(0, 300*time.Millisecond), "fault", func() {
		switch leader := w.catalog.leader(l.plan.ID); w.rng.IntN(5) {
		case 0:
			w.inject(kill, n)
		case 1:
			w.inject(kill, cmp.Or(leader, n))
		case 2:
			w.catalog.moveLead(l, n)
		}
	})
}

// longest is the longest TTL, delay or age limit of a run with a wrong clock.
const longest = 9 * time.Second

// clockTolerance returns how far a shard's time may differ from true time.
func (p *plan) clockTolerance() time.Duration {
	if p.has(wrongClock) {
		return 1500 * time.Millisecond
	}
	return 0
}

// lifetime draws a TTL or a delay. If a clock goes wrong, many are far longer than the tolerance.
func (w *world) lifetime(most time.Duration) time.Duration {
	if w.plan.has(wrongClock) && w.chance(2) {
		most = longest / 2
	}
	return w.between(time.Millisecond, most).Truncate(time.Microsecond)
}
