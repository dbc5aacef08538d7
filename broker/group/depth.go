// SPDX-License-Identifier: Apache-2.0

package group

// Depth counts the messages that are outstanding in at least one group. Each counts once.
func (s *Groups) Depth() uint64 {
	end := s.env.log.end
	var all ranges
	for _, g := range s.groups.byID {
		if s.Len() == 1 {
			return g.unsettled(end)
		}
		for gap := range g.passed.gaps(0, end) {
			all.add(gap.from, gap.to)
		}
		for o := range g.parked {
			all.add(o, o+1)
		}
	}
	return all.total()
}
