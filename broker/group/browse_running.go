// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"math"
	"slices"
)

// claimRank orders claims: the one that was started first is the lowest, and those that await their start are last.
type claimRank struct {
	started int64
	offset  uint64
}

func (r claimRank) compare(o claimRank) int {
	return cmp.Or(cmp.Compare(r.started, o.started), cmp.Compare(r.offset, o.offset))
}

func (c *claim) rank(offset uint64) claimRank {
	if c.awaitsStart() {
		return claimRank{math.MaxInt64, offset}
	}
	return claimRank{c.started, offset}
}

// Running returns up to limit messages in flight, by [Standing.Started] and then by offset. A message that is not
// started has the time [math.MaxInt64] in this order. The list begins after the given time (us) and offset. It
// visits each claim once, and no waiting message.
func (v *View) Running(name string, afterStarted int64, afterOffset uint64, limit int) (list []Standing, more bool) {
	g := v.s.groups.byName[name]
	if g == nil || g.work == nil {
		return nil, false
	}
	after := claimRank{afterStarted, afterOffset}
	highest := claimRank{math.MaxInt64, math.MaxUint64} // no higher claim can be in the result
	var lowest []claimRank
	trim := func() {
		slices.SortFunc(lowest, claimRank.compare)
		if len(lowest) > limit {
			lowest, more = lowest[:limit], true
			highest = lowest[limit-1]
		}
	}
	for offset, c := range g.work.claims.inFlight() {
		rank := c.rank(offset)
		if rank.compare(after) <= 0 || rank.compare(highest) > 0 {
			continue
		}
		lowest = append(lowest, rank)
		if len(lowest) == 2*limit {
			trim()
		}
	}
	trim()
	for _, rank := range lowest {
		list = append(list, v.standing(g, rank.offset))
	}
	return list, more
}
