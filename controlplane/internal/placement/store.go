// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"slices"

	"margay.dev/wire/control"
)

// suits reports whether a broker can use the store, if the shard needs one.
func (s *shard) suits(b *broker) bool { return !s.Tiered || !b.LacksStore }

// reachStore moves the leader's copy of each tiered shard whose members have all lost the store. Other
// shards need no move, because their leader hands over.
func (p *planner) reachStore() {
	for _, s := range p.shards {
		if !s.Tiered || s.planned || s.move != nil || s.stalled() != "" {
			continue
		}
		if slices.ContainsFunc(s.target, func(b *broker) bool { return !b.LostStore }) {
			continue
		}
		followers := slices.DeleteFunc(slices.Clone(s.target), func(b *broker) bool { return b == s.leader })
		to := p.extend(s, followers, func(b *broker) bool { return b.usable() && s.suits(b) })
		if len(to) > len(followers) {
			p.propose(s, to, to[len(to)-1], control.MoveHeal, "")
		}
	}
}
