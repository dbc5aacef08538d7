// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"time"

	"margay.dev/wire/control"
)

// This file serves shards that have not yet switched to elections among their replicas. The control
// plane opens an election, each replica votes in its heartbeat, and the control plane names the leader.

func (c *Core) assignAppointed(env Env, a control.Assignment) {
	old := c.assigned.Replication
	c.assigned = a
	c.fence(env, a.Generation)
	if !a.Replication.Holds(c.cfg.Node) {
		c.Lose(env, "the control plane excluded this copy from the replica set")
	}
	if c.Leading() {
		c.updateFollowers()
		if old.Version != a.Replication.Version {
			c.leader.adoptAt, c.leader.adopted = env.State().End.Length, false
		}
	}
}

func (c *Core) advanceAppointed(now time.Duration, env Env) time.Duration {
	a := &c.assigned
	switch {
	case c.lost != "":
	case c.following.active():
		c.confirm(env)
	case a.Generation < c.generation: // the assignment is out of date
	case a.Replication.Learner == c.cfg.Node:
	case a.Leader == "" && c.vote.Generation < a.Generation:
		return c.castVote(now, env)
	case a.Leader == c.cfg.Node && c.attempted < a.Generation:
		c.takeLead(now, env)
	}
	if !c.Leading() {
		return 0
	}
	return c.replicate(now, env)
}

func (c *Core) castVote(now time.Duration, env Env) time.Duration {
	if at := max(c.voteAfter, c.leasesEnd()); now < at {
		return at
	}
	position, err := c.stablePosition(env)
	if err == nil {
		err = env.Promise(c.generation)
	}
	if err != nil {
		c.voteAfter = now + retryDelay
		return c.voteAfter
	}
	c.vote = control.Vote{Shard: c.cfg.Shard, Generation: c.assigned.Generation, Position: position, Restarted: !c.caughtUp}
	return 0
}

func (c *Core) reportAppointed(hb *control.Heartbeat) {
	switch a, shard := &c.assigned, c.cfg.Shard; {
	case a.Leader == "" && c.vote.Generation == c.generation && !c.following.active():
		hb.Votes = append(hb.Votes, c.vote)
	case a.Leader == c.cfg.Node && a.Generation < c.generation:
		reason := fmt.Sprintf("a replica has seen generation %d", c.generation)
		hb.Resignations = append(hb.Resignations, control.Resignation{Shard: shard, Generation: a.Generation, Reason: reason})
	case a.Leader == c.cfg.Node && a.Generation == c.attempted:
		hb.Resignations = append(hb.Resignations, control.Resignation{Shard: shard, Generation: a.Generation, Reason: c.resigned})
	}
}
