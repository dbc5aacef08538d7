// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"sort"
)

// FirstReady describes the messages of a group that are due and not claimed. offsets has the first of
// those that are not parked, up to limit. Only their records tell how long they have waited, and whether
// they are due if [Info.Uncounted] is set. parkedSince is the earliest time at which a parked one became
// due (us), or 0.
func (v *View) FirstReady(name string, limit int) (offsets []uint64, parkedSince int64) {
	g := v.s.groups.byName[name]
	if g == nil {
		return nil, 0
	}
	for offset, a := range g.parked {
		due := cmp.Or(a.Due, a.AppendTime)
		if due <= g.env.asOf && !g.claimed(offset) {
			parkedSince = min(due, cmp.Or(parkedSince, due))
		}
	}
	g.env.delayIndex.dropEnded()
	delays := dueCursor{runs: &g.env.delayIndex.runs}
	for o := g.firstMessage(0); o < g.env.log.end && len(offsets) < limit; o = g.firstMessage(o) {
		if g.claimed(o) {
			o++
			continue
		}
		if due := delays.firstOutside(o); due > o {
			o = due
			continue
		}
		offsets = append(offsets, o)
		o++
	}
	return offsets, parkedSince
}

// ConsumerCount returns the number of a group's consumers.
func (v *View) ConsumerCount(name string) int {
	g := v.s.groups.byName[name]
	if g == nil || g.work == nil {
		return 0
	}
	return len(g.work.dispatcher.consumers)
}

// firstOutside returns the first offset at or after from that is in no run. It searches, because a million
// delayed messages may come first. from must be at least that of the previous call.
func (c *dueCursor) firstOutside(from uint64) uint64 {
	before := c.below(from)
	listed := sort.Search(int(c.runs.messages-before), func(i int) bool {
		probe := *c
		return probe.below(from+uint64(i)+1)-before <= uint64(i)
	})
	return from + uint64(listed)
}
