// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"slices"

	"margay.dev/controlplane/election"
	"margay.dev/wire/control"
)

// lookahead bounds the repairs per leader that get a destination although they cannot start yet.
// Choosing one takes a pass over all brokers. Heals that need disk space get one regardless.
const lookahead = 8

// repair plans the moves that are not optional, starting with the shards that lack most copies.
// Among those, the largest is placed first, because it has the fewest disks to choose from.
func (p *planner) repair() {
	needy := slices.DeleteFunc(slices.Clone(p.shards), func(s *shard) bool { return p.cause(s) == "" })
	slices.SortStableFunc(needy, func(x, y *shard) int {
		return cmp.Or(cmp.Compare(p.missing(y), p.missing(x)), cmp.Compare(y.Bytes, x.Bytes))
	})
	for _, s := range needy {
		reason := p.cause(s)
		if s.move != nil {
			p.retarget(s, reason)
			continue
		}
		if why := s.stalled(); why != "" {
			p.postpone(s, reason, why)
			continue
		}
		waiting := p.limit(s.leader)
		if waiting == "" && s.leader.planned >= p.MaxMoves+lookahead {
			waiting = "other moves from " + s.leader.ID + " come first"
		}
		// A heal books its space while it waits for its leader, or smaller copies would take that space.
		books := reason == control.MoveHeal && s.Bytes > 0
		if waiting != "" && !books {
			p.postpone(s, reason, waiting)
			continue
		}
		to, lacksSpace := p.choose(s)
		rebuilds := slices.ContainsFunc(to, func(b *broker) bool { return p.mayReceive(b) && !slices.Contains(s.intact, b) })
		switch unchanged := sameSet(to, s.target); {
		case unchanged && lacksSpace && !rebuilds:
			p.awaitSpace(s, reason)
		case unchanged && len(s.intact) == s.members:
			p.postpone(s, reason, "no other broker can take a copy; start or add one")
		default:
			s.leader.planned++
			p.propose(s, to, nil, reason, waiting)
		}
	}
}

// missing returns the number of the shard's members that take no writes.
func (p *planner) missing(s *shard) int {
	n := s.members
	for _, b := range s.intact {
		if b.Up && !p.starved(s, b) {
			n--
		}
	}
	return n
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
	case stays(func(b *broker) bool { return p.starved(s, b) }):
		// The copy stays a member until its replacement has caught up, and permanently if there is none.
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
	if filled := p.filled(s); len(filled) > 0 {
		p.withdraw(s, filled, reason)
		return
	}
	to, lacksSpace := p.choose(s)
	if lacksSpace && sameSet(to, s.target) {
		p.awaitSpace(s, reason)
		return
	}
	leader := p.nextLeader(s)
	if !slices.Contains(to, leader) {
		leader = nil
	}
	// A lack of brokers must not shrink the set to a minority of the replicas.
	if len(to) >= min(s.members, s.Replicas/2+1) && !sameSet(to, s.target) {
		p.propose(s, to, leader, reason, "")
	}
}

func (p *planner) mayKeep(b *broker) bool { return !b.Draining && !p.absent(b) }

func (p *planner) mayReceive(b *broker) bool {
	return p.mayKeep(b) && (!b.Down || b.For < retargetAfter)
}

// choose returns the best replica set for a shard. It is short if there are too few brokers. It also
// reports whether the set would be better if the brokers had more disk space.
func (p *planner) choose(s *shard) (to []*broker, lacksSpace bool) {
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
	isRunning := func(b *broker) bool { return b.Up && !b.Draining }
	keeps := func(b *broker) bool { return p.mayKeep(b) && !p.starved(s, b) }

	// Change as little as possible. A lost member on a live broker is rebuilt in place.
	fill(s.target, func(b *broker) bool {
		return (keeps(b) && slices.Contains(s.intact, b)) || (p.mayReceive(b) && (!b.Unfit || b.WrongClock))
	})
	fill(s.intact, keeps)
	to = p.extend(s, to, func(b *broker) bool { return b.usable() && s.suits(b) })
	to = p.extend(s, to, (*broker).usable)
	to = p.extend(s, to, (*broker).canHold)
	if len(to) < s.Replicas {
		ceiling := p.ceiling(s)
		lacksSpace = slices.ContainsFunc(p.brokers, func(b *broker) bool {
			return isRunning(b) && !slices.Contains(to, b) && !slices.Contains(s.target, b) && !s.fits(b, ceiling)
		})
	}
	// Without enough good brokers, a copy that should leave is better than none, and so is a copy
	// on an unfit broker.
	fill(s.intact, func(b *broker) bool { return slices.Contains(s.target, b) })
	fill(s.intact, func(*broker) bool { return true })
	fill(s.target, p.mayReceive)
	to = p.extend(s, to, isRunning)
	if lacksSpace {
		// The shard keeps even its dead members. With a short set, the next move would count as an
		// added replica, and could fill a disk.
		fill(s.target, func(b *broker) bool { return !b.Up })
	}
	return to, lacksSpace
}

// extend grows a shard's set with allowed brokers of its least used racks. It prefers those with the
// fewest copies of the log, and then the emptiest.
//
// Every new destination of a repair comes from here, so this is where disk space is checked. A move
// that may pass [Policy.MaxFill] does so only if it must, and then takes the broker with the most space.
func (p *planner) extend(s *shard, set []*broker, allowed func(*broker) bool) []*broker {
	if len(set) >= s.Replicas {
		return set
	}
	held, ceiling := p.logCopies(s.Log), p.ceiling(s)
	// The set's new copies are entered for the time being, since two of them may share a volume.
	var entered []*broker
	enter := func(b *broker) {
		b.volume.planned += s.Bytes
		entered = append(entered, b)
	}
	defer func() {
		for _, b := range entered {
			b.volume.planned -= s.Bytes
		}
	}()
	for _, b := range s.newcomers(set) {
		enter(b)
	}
	for len(set) < s.Replicas {
		used := make([]int, p.racks)
		for _, b := range set {
			used[b.rack]++
		}
		var best, lastResort *broker
		var bestHeld int
		for _, b := range p.brokers {
			if !s.fits(b, p.MaxFill) {
				better := s.fits(b, ceiling) && (lastResort == nil || b.available(ceiling) > lastResort.available(ceiling))
				if better && allowed(b) && !slices.Contains(set, b) {
					lastResort = b
				}
				continue
			}
			n := held[b]
			better := best == nil || cmp.Or(used[b.rack]-used[best.rack], n-bestHeld, b.copies-best.copies) < 0
			if better && allowed(b) && !slices.Contains(set, b) {
				best, bestHeld = b, n
			}
		}
		if best = cmp.Or(best, lastResort); best == nil {
			break
		}
		enter(best)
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
	case (x.FullFor == 0) != (y.FullFor == 0):
		return x.FullFor == 0
	}
	return cmp.Or(inRack(set, x.rack)-inRack(set, y.rack), x.copies-y.copies) < 0
}

func sameSet(x, y []*broker) bool {
	return len(x) == len(y) && !slices.ContainsFunc(x, func(b *broker) bool { return !slices.Contains(y, b) })
}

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
