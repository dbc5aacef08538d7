// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"slices"

	"margay.dev/wire/control"
)

// inLeaderRack reports whether a broker is in the rack that should lead the shard.
func (s *shard) inLeaderRack(b *broker) bool { return s.LeaderRack != "" && b.Rack == s.LeaderRack }

// leavesLeaderRack reports whether moving a copy would leave that rack without one.
func (s *shard) leavesLeaderRack(from, to *broker) bool {
	return s.inLeaderRack(from) && !s.inLeaderRack(to) && inRack(s.target, from.rack) == 1
}

// enterLeaderRacks moves a copy into each shard's leader rack if that has none. This happens only with
// fewer replicas than racks, and so makes no shard's racks less even.
func (b *balancer) enterLeaderRacks(movable []*shard) {
	for _, s := range movable {
		if s.planned || s.LeaderRack == "" || slices.ContainsFunc(s.target, s.inLeaderRack) {
			continue
		}
		allowed := func(n *peer) bool { return s.inLeaderRack(n.broker) && s.suits(n.broker) && b.hasSpace(s, n.broker) }
		held := b.logCopies(s.Log)
		if to := b.emptiest(func(n *peer) int { return held[n.broker] }, allowed); to != nil {
			b.moveCopy(s, s.leader, to.broker)
		}
	}
}

// leadFromLeaderRacks gives each shard that is led from outside its leader rack to a member inside.
func (b *balancer) leadFromLeaderRacks(movable []*shard) {
	for _, s := range movable {
		if s.LeaderRack == "" || s.inLeaderRack(s.leader) {
			continue
		}
		candidates := slices.DeleteFunc(slices.Clone(s.target), func(m *broker) bool {
			return !s.inLeaderRack(m) || b.peerOf[m] == nil || !s.suits(m)
		})
		if len(candidates) > 0 {
			to := slices.MinFunc(candidates, func(x, y *broker) int { return cmp.Compare(x.leads, y.leads) })
			b.propose(s, s.target, to, control.MoveRebalance, b.waiting)
		}
	}
}
