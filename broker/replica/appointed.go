// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"time"

	"margay.dev/wire/control"
)

// appointed is the [mode] of a shard that has not yet switched to elections among its replicas. The
// control plane opens an election, each replica votes in its heartbeat, and the control plane names
// the leader. The catalog's assignment is the only one, so the replica stores nothing but its promise.
type appointed struct{}

func (appointed) assign(c *Core, env Env, a control.Assignment) {
	if a.Elects() { // the catalog has switched the shard
		elected{}.assign(c, env, a)
		return
	}
	old := c.assigned.Replication
	c.assigned = a
	c.fence(env, a.Generation)
	if !a.Replication.Holds(c.cfg.Node) {
		c.Lose(env, "the control plane excluded this copy from the replica set")
	}
	if !c.Leading() {
		return
	}
	c.updateFollowers()
	if old.Version != a.Replication.Version { // a majority of the new set must flush all that the log holds
		c.leader.adoptAt = env.State().End.Length
		c.leader.adopted = false
	}
}

func (appointed) advance(c *Core, now time.Duration, env Env) time.Duration {
	a := &c.assigned
	switch {
	case c.lost != "": // it may have forgotten what it confirmed
	case c.following.active():
		c.confirm(env)
	case a.Generation < c.generation: // the assignment is out of date
	case a.Replication.Learner == c.cfg.Node: // a learner does not vote
	case a.Leader == "" && c.vote.Generation < a.Generation:
		return c.castVote(now, env)
	case a.Leader == c.cfg.Node && c.attempted < a.Generation: // a generation is led only once
		c.takeLead(now, env)
	}
	if !c.Leading() {
		return 0
	}
	return c.replicate(now, env)
}

// castVote prepares the vote for the open election. It returns a time if it must wait until then.
func (c *Core) castVote(now time.Duration, env Env) time.Duration {
	lastLed := c.generation - 1 // the control plane opens one generation after the other
	if at := max(c.voteAfter, c.leasesEnd(lastLed)); now < at {
		return at
	}
	position, err := c.stablePosition(env)
	if err == nil { // without the promise, a restarted voter would confirm the old leader again
		err = env.Promise(c.generation)
	}
	if err != nil {
		c.voteAfter = now + retryDelay
		return c.voteAfter
	}
	c.noteVote(position)
	return 0
}

// report adds the vote, or the resignation without which the control plane would keep this leader.
func (appointed) report(c *Core, hb *control.Heartbeat) {
	a := &c.assigned
	resign := func(reason string) {
		hb.Resignations = append(hb.Resignations, control.Resignation{Shard: c.cfg.Shard, Generation: a.Generation, Reason: reason})
	}
	switch {
	case a.Leader == "" && c.vote.Generation == c.generation && !c.following.active():
		hb.Votes = append(hb.Votes, c.vote)
	case a.Leader == c.cfg.Node && a.Generation < c.generation:
		resign(fmt.Sprintf("a replica has seen generation %d", c.generation))
	case a.Leader == c.cfg.Node && a.Generation == c.attempted:
		resign(c.resigned)
	}
}

// mayFollow needs no assignment: only a leader that the control plane has named probes.
func (appointed) mayFollow(*Core, uint64) bool { return true }

func (appointed) checkAdoption(c *Core, flushed uint64) {
	c.leader.adopted = flushed >= c.leader.adoptAt
}

func (appointed) successor(c *Core, _ Env) string { return c.assigned.Replication.Successor }

// release names no successor, because a peer of an earlier release cannot decode one.
func (appointed) release(*Core) *Message { return &Message{Kind: Release} }

// The control plane does the rest: it collects the votes, records losses, changes the replica set,
// and sends each assignment to every broker.

func (appointed) receiveElection(*Core, time.Duration, Env, Session, *Message) {}

func (appointed) recordLoss(*Core, Env) {}

func (appointed) reportsLoss(*Core, *follower) bool { return false }

func (appointed) setChangeDue(*Core) bool { return false }

func (appointed) announce(*Core, Env, *follower) bool { return true }
