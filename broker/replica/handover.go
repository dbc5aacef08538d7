// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"
)

// This file is how an elected leader gives up the lead.

// cutOffWait is how long a leader with sessions to only a minority waits for more.
const cutOffWait = time.Second

// Successor returns the member to which the leader should hand over, or "" if it should stay. That is
// the catalog's choice. Without one, an elected leader that is leaving or damaged chooses by itself.
func (c *Core) Successor(env Env) string {
	set := c.assigned.Replication
	if !c.elects() || set.Successor != "" && set.Successor != c.cfg.Node {
		return set.Successor
	}
	brokers := env.(Elector)
	if self := brokers.Broker(c.cfg.Node); !self.Leaving && !self.Damaged {
		return ""
	}
	best := ""
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		if f.inSync && !f.unfit && set.Counts(f.node) && !brokers.Broker(f.node).Unfit && (best == "" || c.comparePlaces(f.node, best) < 0) {
			best = f.node
		}
	}
	return best
}

// HandOver makes a leader resign in favor of a member that has flushed its whole log.
func (c *Core) HandOver(env Env, successor, reason string) {
	if c.Leading() {
		c.election.successor = successor
		c.Fail(env, reason)
	}
}

// release tells a follower that the leader has stopped serving.
func (c *Core) release(env Env, f *follower) {
	m := Message{Kind: Release}
	if c.elects() {
		m.Election = &Election{Successor: c.election.successor}
	}
	c.request(env, f, &m)
}

// resignIfCutOff resigns if the leader reaches some members but no majority, because those members
// decline polls while they hear its pings. It returns the time at which it must be called again.
func (c *Core) resignIfCutOff(now time.Duration, env Env) time.Duration {
	set, l := c.assigned.Replication, &c.leader
	reached, able := 1, len(set.Members)-len(set.Lost)
	hung := 0
	for i := range l.followers {
		switch f := &l.followers[i]; {
		case f.session == Session{} || f.node == set.Learner || slices.Contains(set.Lost, f.node):
		case f.refusing: // its copy may be lost without the leader knowing
		case !f.inSync && env.(Elector).Broker(f.node).Hung: // it renews the lease and confirms nothing
			hung++
		default:
			reached++
		}
	}
	if hung > 0 { // if the disks are the obstacle, only a majority of the other members can do better
		able -= hung + 1
	}
	switch {
	case reached == 1 || reached >= set.Majority() || able < set.Majority():
		l.resignAt = 0
	case l.resignAt == 0:
		l.resignAt = now + cutOffWait
	case now >= l.resignAt:
		c.Fail(env, "it cannot reach a majority")
	}
	return l.resignAt
}
