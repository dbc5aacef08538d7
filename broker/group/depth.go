// SPDX-License-Identifier: Apache-2.0

package group

import "math/bits"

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
