// SPDX-License-Identifier: Apache-2.0

package group

import (
	"iter"
	"slices"
	"sort"
)

// maxWaitingSteps bounds how long [View.Waiting] keeps the shard's loop busy with messages that it leaves out.
const maxWaitingSteps = 1 << 14

// Waiting is like [View.Standings] for the delayed messages, or else for the ready ones. It leaves out those
// that the delay index knows to be of the other kind, so that the caller need not read them. The list can still
// have such messages, and reports one that only its record's delay holds back as [StateReady].
func (v *View) Waiting(name string, from uint64, delayed bool, limit int) (list []Standing, next uint64, more bool) {
	g := v.s.groups.byName[name]
	if g == nil {
		return nil, from, false
	}
	offsets, next := g.unparkedWaiting(from, delayed, limit)
	offsets = append(offsets, lowestOf(g.parkedWaiting(delayed), from, limit+1)...)
	slices.Sort(offsets)
	if len(offsets) > limit {
		next = min(next, offsets[limit])
	}
	for _, o := range offsets {
		if o >= next { // a message that was not examined may precede it
			break
		}
		if st := v.standing(g, o); st.State != StateSettled {
			list = append(list, st)
		}
	}
	return list, next, next < g.env.log.end
}

// unparkedWaiting returns up to limit messages in [from, next) that the group has not passed, and that may be of
// the wanted kind. The range has no others.
func (g *Group) unparkedWaiting(from uint64, delayed bool, limit int) (offsets []uint64, next uint64) {
	skip := g.env.delayIndex.skipDelayed
	if delayed {
		skip = g.env.delayIndex.skipReady
	}
	end := g.env.log.end
	next = from
	for steps := 0; next < end && len(offsets) < limit && steps < maxWaitingSteps; steps++ {
		if later := skip(g.firstMessage(next)); later > next {
			next = min(later, end)
			continue
		}
		if !g.claimed(next) {
			offsets = append(offsets, next)
		}
		next++
	}
	return offsets, next
}

// parkedWaiting yields the unclaimed parked messages that are delayed, or else those that are ready.
func (g *Group) parkedWaiting(delayed bool) iter.Seq2[uint64, struct{}] {
	return func(yield func(uint64, struct{}) bool) {
		for offset, a := range g.parked {
			if isDelayed := a.Due > g.env.asOf; isDelayed != delayed || g.claimed(offset) {
				continue
			}
			if !yield(offset, struct{}{}) {
				return
			}
		}
	}
}

// skipDelayed returns the end of the run that delays the message at offset, or offset if it knows none.
func (c *delayIndex) skipDelayed(offset uint64) uint64 {
	if run, ok := c.runs.first(offset); ok && run.from <= offset && run.due > c.env.asOf {
		return run.to()
	}
	return offset
}

// skipReady returns the end of a range from offset in which no record's delay is running. The range is empty if
// the message at offset may be delayed.
func (c *delayIndex) skipReady(offset uint64) uint64 {
	if !c.covered.has(offset) {
		return offset
	}
	switch run, ok := c.runs.first(offset); {
	case !ok:
		return c.covered.to
	case run.due <= c.env.asOf: // the next review drops it
		return run.to()
	default:
		return max(offset, run.from)
	}
}

// first returns the first run that ends after an offset.
func (d *dueRuns) first(offset uint64) (dueRun, bool) {
	page := sort.Search(len(d.pages), func(i int) bool { return d.pages[i].last().to() > offset })
	if page == len(d.pages) {
		return dueRun{}, false
	}
	runs := d.pages[page].runs
	return runs[sort.Search(len(runs), func(i int) bool { return runs[i].to() > offset })], true
}
