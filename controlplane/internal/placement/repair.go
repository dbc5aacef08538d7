// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"slices"

	"margay.dev/controlplane/election"
	"margay.dev/wire/control"
)

// lookahead bounds the repairs per leader that get a destination although they cannot start yet.
// Choosing one takes a pass over all brokers.
const lookahead = 8

// repair plans the moves that are not optional, starting with the shards that lack most copies.
func (p *planner) repair() {
	needy := slices.DeleteFunc(slices.Clone(p.shards), func(s *shard) bool { return p.cause(s) == "" })
	slices.SortStableFunc(needy, func(x, y *shard) int {
		return cmp.Compare(x.liveCopies()-x.members, y.liveCopies()-y.members)
	})
	for _, s := range needy {
		reason := p.cause(s)
		if s.move != nil {
			p.retarget(s, reason)
			continue
		}
		waiting := s.stalled()
		if waiting == "" {
			waiting = p.limit(s.leader)
		}
		if waiting == "" && s.leader.planned >= p.MaxMoves+lookahead {
			waiting = "other moves from " + s.leader.ID + " come first"
		}
		if waiting != "" {
			p.postpone(s, reason, waiting)
		} else if to := p.choose(s); len(s.intact) == s.members && sameSet(to, s.target) {
			p.postpone(s, reason, "no other broker can take a copy; start or add one")
		} else {
			s.leader.planned++
			p.propose(s, to, nil, reason, "")
		}
	}
}

// cause returns the reason why the shard's target may have to change, or "".
func (p *planner) cause(s *shard) string {
	stays := func(f func(*broker) bool) bool {
		return slices.ContainsFunc(s.target, func(b *broker) bool { return f(b) && slices.Contains(s.intact, b) })
	}
	switch {
	case election.Isolating(s.Assignment): // it must lose its followers, and the coordinator restores them
		return ""
	case s.members == 0 || len(s.intact) < s.members || stays(p.absent):
		return control.MoveHeal
	case stays(func(b *broker) bool { return b.Draining }):
		return control.MoveDrain
	case len(s.target) != s.Replicas:
		return control.MoveReplicas
	case s.move != nil:
		return s.move.Reason
	}
	return ""
}

// retarget gives a running move a new goal if the old one is no longer wanted or reachable.
func (p *planner) retarget(s *shard, reason string) {
	if s.leader == nil || !s.leader.Up {
		return
	}
	to, leader := p.choose(s), p.nextLeader(s)
	if !slices.Contains(to, leader) {
		leader = nil
	}
	// A lack of brokers must not shrink the set to a minority of the replicas.
	if len(to) >= min(s.members, s.Replicas/2+1) && !sameSet(to, s.target) {
		p.propose(s, to, leader, reason, "")
	}
}

// choose returns the best replica set for a shard. It is short if there are too few brokers.
func (p *planner) choose(s *shard) (to []*broker) {
	fill := func(from []*broker, allowed func(*broker) bool) {
		for len(to) < s.Replicas {
			var best *broker
			for _, b := range from {
				if allowed(b) && !slices.Contains(to, b) && (best == nil || s.prefers(b, best, to)) {
					best = b
				}
			}
			if best == nil {
				return
			}
			to = append(to, best)
		}
	}
	mayKeep := func(b *broker) bool { return !b.Draining && !p.absent(b) }
	mayReceive := func(b *broker) bool { return mayKeep(b) && (!b.Down || b.For < retargetAfter) }

	// Change as little as possible. A lost member on a live broker is rebuilt in place.
	fill(s.target, func(b *broker) bool {
		return mayKeep(b) && slices.Contains(s.intact, b) || mayReceive(b) && (!b.Unfit || b.WrongClock)
	})
	fill(s.intact, mayKeep)
	to = p.extend(s, to, func(b *broker) bool { return b.usable() && s.suits(b) })
	to = p.extend(s, to, (*broker).usable)
	to = p.extend(s, to, (*broker).canHold)
	// Without enough good brokers, a copy that should leave is better than none, and so is a copy
	// on an unfit broker.
	fill(s.intact, func(b *broker) bool { return slices.Contains(s.target, b) })
	fill(s.intact, func(*broker) bool { return true })
	fill(s.target, mayReceive)
	return p.extend(s, to, func(b *broker) bool { return b.Up && !b.Draining })
}

// extend grows a shard's set with allowed brokers of its least used racks. It prefers those with the
// fewest copies of the log, and then the emptiest.
func (p *planner) extend(s *shard, set []*broker, allowed func(*broker) bool) []*broker {
	held := p.logCopies(s.Log)
	for len(set) < s.Replicas {
		used := make([]int, p.racks)
		for _, b := range set {
			used[b.rack]++
		}
		var best *broker
		var bestHeld int
		for _, b := range p.brokers {
			n := held[b]
			better := best == nil || cmp.Or(used[b.rack]-used[best.rack], n-bestHeld, b.copies-best.copies) < 0
			if better && allowed(b) && !slices.Contains(set, b) {
				best, bestHeld = b, n
			}
		}
		if best == nil {
			break
		}
		set = append(set, best)
	}
	return set
}

// prefers reports whether x should rather stay with the shard than y, given the set so far.
func (s *shard) prefers(x, y *broker, set []*broker) bool {
	switch hasCopy := slices.Contains(s.intact, x); {
	case x == s.leader || y == s.leader:
		return x == s.leader
	case x.Up != y.Up:
		return x.Up
	case hasCopy != slices.Contains(s.intact, y):
		return hasCopy
	}
	return cmp.Or(inRack(set, x.rack)-inRack(set, y.rack), x.copies-y.copies) < 0
}

func sameSet(x, y []*broker) bool {
	return len(x) == len(y) && !slices.ContainsFunc(x, func(b *broker) bool { return !slices.Contains(y, b) })
}
