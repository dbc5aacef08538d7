// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"
)

// While a shard stalls, its consumers can neither settle nor extend, so that time must not count against
// them. The groups read no clock, and cannot tell a stall from idleness. Their caller can: it steps them
// once per [Groups.Pulse], and reports the gaps with [Groups.SkipStall].

const (
	// pulsesPerWait bounds the stalls that go unnoticed. It leaves most of the quarter of the ack wait that
	// the Go client keeps as its margin.
	pulsesPerWait = 16
	// minPulse keeps ordinary flushes from counting as stalls (us).
	minPulse = 25_000
)

// Pulse returns how often the caller must step the groups to notice a stall (us). It is 0 if a stall would
// age nothing.
func (s *Groups) Pulse() int64 { return s.pulse }

// pulseFor returns the pulse that protects a timer of the given length (us).
func pulseFor(wait int64) int64 { return max(wait/pulsesPerWait, minPulse) }

func (s *Groups) nextPulse() (pulse int64) {
	pulse = s.reaper.pulse()
	for _, g := range s.env.awake.list {
		if g.work.claims.byOffset.len() == 0 {
			continue
		}
		if p := pulseFor(int64(g.settings.AckWait)); pulse == 0 || p < pulse {
			pulse = p
		}
	}
	return pulse
}

// SkipStall reports, within a step, that the shard has just stalled for so long (us). That time does not
// age claims or temporary groups. TTLs, delays and backoffs keep running. It must precede the next [Groups.Turn].
func (s *Groups) SkipStall(stalled int64) {
	s.env.dirty = true
	s.reaper.skip(stalled)
	for _, g := range s.env.awake.list {
		g.work.claims.skip(stalled)
	}
	for _, t := range s.env.throttles {
		t.slots.postpone(stalled)
	}
}

// skip moves the deadlines past a stall.
func (t *claimTable) skip(stalled int64) {
	g := t.g
	runs := make([]claimRun, 0, t.byOffset.len())
	for offset, c := range t.byOffset.all() {
		c.deadline += stalled
		if !c.extended && !c.offered { // the commit that ended the stall may have delivered it
			c.deadline = min(c.deadline, max(c.deadline-stalled, g.env.asOf+g.ackWaitFor(c.to)))
		}
		runs = append(runs, claimRun{c.deadline, c.deliveryID, offset, 1})
	}
	slices.SortFunc(runs, func(a, b claimRun) int {
		return cmp.Or(cmp.Compare(a.deadline, b.deadline), cmp.Compare(a.deliveryID, b.deliveryID))
	})
	t.deadlines = deadlines{}
	for _, r := range runs {
		t.deadlines.add(r)
	}
}
