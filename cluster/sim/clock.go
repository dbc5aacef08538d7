// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"
)

var epoch = time.Date(2031, time.May, 4, 0, 0, 0, 0, time.UTC)

// clock measures intervals.
func (w *world) clock() time.Time { return epoch.Add(w.now) }

// wall is the wall clock, which all nodes share. It can step in both directions.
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

// keepTime undoes a backward step of the wall clock before a cache reopens. Otherwise a key whose
// expiry was read but not yet written would return, which guarantee C2 allows and the checker does not.
func (w *world) keepTime() {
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
