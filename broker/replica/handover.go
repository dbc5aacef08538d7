// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// This file is how a leader gives up the lead.

// cutOffWait is how long a leader with sessions to only a minority waits for more.
const cutOffWait = time.Second

// Successor returns the member to which the leader should hand over, or "" if it should stay. That is
// the catalog's choice. Without one, a leader chooses by itself if it is leaving or damaged, or
// has lost the store.
func (c *Core) Successor(env Env) string {
	set := c.assigned.Replication
	if set.Successor != "" && set.Successor != c.cfg.Node {
		return set.Successor
	}
	self := env.Broker(c.cfg.Node)
	mustGo := self.Leaving || self.Damaged
	if !mustGo && !self.LostStore {
		return ""
	}
	best := ""
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		switch {
		case !f.inSync || !set.Counts(f.node): // it could not win the election
		case f.unfit || env.Broker(f.node).Unfit: // it would have to hand over again
		case !mustGo && env.Broker(f.node).LacksStore: // it would do no better
		case !mustGo && aboutToLeave(set, f.node): // it would have to hand the lead back
		case best == "" || c.compareSuccessors(env, f.node, best) < 0:
			best = f.node
		}
	}
	return best
}

// compareSuccessors orders two possible successors: those with the store come first, and then those that a
// move keeps.
func (c *Core) compareSuccessors(env Env, x, y string) int {
	move := cmp.Or(c.assigned.Replication.Move, &brokerapi.Move{})
	return cmp.Or(
		trueFirst(!env.Broker(x).LacksStore, !env.Broker(y).LacksStore),
		trueFirst(x == move.Leader, y == move.Leader),
		trueFirst(slices.Contains(move.To, x), slices.Contains(move.To, y)),
		cmp.Compare(c.hash(x), c.hash(y)),
	)
}

// HandOver makes a leader resign in favor of a member that has flushed its whole log.
func (c *Core) HandOver(env Env, successor, reason string) {
	if c.Leading() {
		c.election.successor = successor
		c.Fail(env, reason)
	}
}

// stepDown stops serving, then releases the followers from their leases so that they can vote at once.
func (c *Core) stepDown(env Env) {
	if !c.Leading() {
		return
	}
	env.StopLeading()
	c.granted.released = max(c.granted.released, c.generation)
	for i := range c.leader.followers {
		c.request(env, &c.leader.followers[i], &Message{Kind: Release, Election: &Election{Successor: c.election.successor}})
	}
	c.leader = leader{}
}

// resignIfCutOff resigns if the leader reaches some members but no majority, because those members
// decline polls while they hear its pings. It returns the time at which it must be called again.
func (c *Core) resignIfCutOff(now time.Duration, env Env) time.Duration {
	l := &c.leader
	majority := c.assigned.Replication.Majority()
	reached, able := c.countReached(env)
	switch {
	case reached >= majority:
		l.resignAt = 0
	case reached == 1: // no member that could vote is waiting for this leader
		l.resignAt = 0
	case able < majority: // no other leader could do better
		l.resignAt = 0
	case l.resignAt == 0:
		l.resignAt = now + cutOffWait
	case now >= l.resignAt:
		c.Fail(env, "it cannot reach a majority")
	}
	return l.resignAt
}

// countReached returns how many members work with this leader, including itself, and how many might
// work with another.
func (c *Core) countReached(env Env) (reached, able int) {
	set := c.assigned.Replication
	reached = 1
	hung := 0
	for i := range c.leader.followers {
		switch f := &c.leader.followers[i]; {
		case f.session == Session{}:
		case f.node == set.Learner || slices.Contains(set.Lost, f.node): // it is in no majority
		case f.refusing: // its copy may be lost without the leader knowing
		case !f.inSync && env.Broker(f.node).Hung: // it renews the lease and confirms nothing
			hung++
		default:
			reached++
		}
	}
	able = len(set.Members) - len(set.Lost)
	if hung > 0 { // if the disks are the obstacle, only a majority of the other members can do better
		able -= hung + 1
	}
	return reached, able
}
