// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math"
	"slices"

	"margay.dev/internal/brokerapi"
)

// This file is the leader's view of its replica set as a whole.

// updateFollowers makes the followers match the assignment.
func (c *Core) updateFollowers() {
	set, l := c.assigned.Replication, &c.leader
	l.followers = slices.DeleteFunc(l.followers, func(f follower) bool {
		// A lost copy will not vote, so what it confirms must not count.
		return !set.Holds(f.node) && !c.reportsLoss(&f)
	})
	for _, node := range append(slices.Clone(set.Members), set.Learner) {
		if node != "" && node != c.cfg.Node && set.Holds(node) && l.follower(node) == nil {
			l.followers = append(l.followers, follower{node: node})
		}
	}
}

func (l *leader) follower(node string) *follower {
	for i := range l.followers {
		if l.followers[i].node == node {
			return &l.followers[i]
		}
	}
	return nil
}

// onMajority returns the highest value that the leader and enough members to form a majority reach.
func (c *Core) onMajority(own uint64, value func(*follower) uint64) uint64 {
	set := c.assigned.Replication
	values := make([]uint64, 0, 8)
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		if f.node != set.Learner { // a learner does not vote, so an election may not see its batches
			values = append(values, value(f))
		}
	}
	return min(own, Quorum(values, set.Majority()))
}

// commitsWithout reports whether writes commit while f catches up.
func (c *Core) commitsWithout(f *follower) bool {
	set := c.assigned.Replication
	inSync := 1 // the leader
	for i := range c.leader.followers {
		other := &c.leader.followers[i]
		// Two that both catch up must not each rely on the other.
		if other != f && other.inSync && !other.catchUp.active && other.node != set.Learner {
			inSync++
		}
	}
	return f.node == set.Learner || inSync >= set.Majority()
}

// Written returns the length of a leader's log that is written on a majority, flushed or not.
func (c *Core) Written() uint64 { return max(c.mark, c.leader.written) }

// MustFlush returns the length up to which a leader's log must be flushed even if it is lazy.
func (c *Core) MustFlush() uint64 { return c.leader.adoptAt }

// Confirmed returns the length that a follower has flushed, and whether it keeps up with this leader.
func (c *Core) Confirmed(node string) (length uint64, inSync bool) {
	if f := c.leader.follower(node); f != nil {
		return f.confirmed, f.inSync
	}
	return 0, false
}

// FollowersFlushed returns the length that every follower has flushed in this generation, a learner
// included. Without followers, it returns the largest uint64.
func (c *Core) FollowersFlushed() uint64 {
	length := uint64(math.MaxUint64)
	for i := range c.leader.followers {
		length = min(length, c.leader.followers[i].confirmed)
	}
	return length
}

func (c *Core) reportFollowers(hb *brokerapi.Heartbeat) {
	shard := brokerapi.DegradedShard{Shard: c.cfg.Shard, Serving: c.Established()}
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		if f.lost != "" {
			hb.Losses = append(hb.Losses, brokerapi.Loss{Shard: c.cfg.Shard, Node: f.node, Copy: c.assigned.Replication.Copy(f.node), Reason: f.lost})
		}
		if !f.inSync && c.assigned.Replication.Counts(f.node) {
			shard.Lagging = append(shard.Lagging, f.node)
		}
	}
	if !shard.Serving || len(shard.Lagging) > 0 {
		hb.Degraded = append(hb.Degraded, shard)
	}
}

func (c *Core) reportProgress(hb *brokerapi.Heartbeat) {
	set, l := c.assigned.Replication, &c.leader
	if set.Move == nil && !set.Changing {
		return
	}
	p := brokerapi.Progress{SetVersion: c.assigned.SetVersion(), Adopted: l.adopted}
	if f := l.follower(set.Learner); f != nil {
		start := l.log.Start
		p.CaughtUp = f.inSync
		p.Copied = max(f.written, f.confirmed, start) - start
		p.Total = l.log.End.Length - start
	}
	hb.Progress = append(hb.Progress, p)
}
