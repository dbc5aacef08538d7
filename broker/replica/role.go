// SPDX-License-Identifier: Apache-2.0

package replica

// role is what a replica is doing in its generation. A successful election takes one member through
//
//	follower → leaderless → candidate → leader-elect → leader
//
// and the others from leaderless back to follower. A later generation ([Core.fence]) or an error
// ([Core.Fail]) ends a role early. A member whose copy is lost becomes a non-voter.
type role uint8

const (
	roleLeaderless  role = iota // follows no leader; it waits for a probe, or polls
	roleFollower                // copies a leader's log, and renews that leader's lease
	roleCandidate               // has asked for votes
	roleLeaderElect             // is named by the assignment, and has yet to append its opening batch
	roleLeader                  // has appended its opening batch
	roleNonVoter                // never votes or leads: it is the learner, has been removed, or has lost its copy
)

// role returns the replica's role. It is derived from the state that each role needs, so the two
// cannot disagree.
func (c *Core) role() role {
	switch {
	case c.Leading():
		return roleLeader
	case !c.counts():
		return roleNonVoter
	case c.isNamed():
		return roleLeaderElect
	case c.election.campaign.generation != 0:
		return roleCandidate
	case c.following.active():
		return roleFollower
	}
	return roleLeaderless
}

// Leading reports whether the replica is the leader of its generation.
func (c *Core) Leading() bool { return c.leader.opened != 0 }

// Established reports whether the replica leads and its opening batch is committed.
func (c *Core) Established() bool { return c.Leading() && c.mark >= c.leader.opened }

// counts reports whether this replica may vote and lead.
func (c *Core) counts() bool { return c.lost == "" && c.assigned.Replication.Counts(c.cfg.Node) }

// isNamed reports whether this process is the leader of the current generation and has yet to begin.
func (c *Core) isNamed() bool {
	a := &c.assigned
	switch {
	case a.Leader != c.cfg.Node:
		return false
	case a.Replication.LeaderStart != c.cfg.StartID: // an earlier process may have led the generation
		return false
	case a.Generation != c.generation: // a later election has begun
		return false
	}
	return c.attempted < a.Generation // a second opening could put other batches at the same sequences
}

// fence ends the replica's role in all generations before the given one.
func (c *Core) fence(env Env, generation uint64) {
	if generation <= c.generation {
		return
	}
	const reason = "a later generation has begun"
	if c.Leading() {
		env.Observe(Event{Kind: SteppedDown, Generation: c.generation, Reason: reason})
	}
	// A leader stops first, because its own vote may be part of the next majority.
	c.stepDown(env)
	c.generation = generation
	if c.election.campaign.generation != 0 {
		env.Observe(Event{Kind: LostCampaign, Generation: c.election.campaign.generation, Reason: reason})
		c.election.abandon()
	}
	// A vote must cover every confirmation, so a follower confirms nothing more.
	c.unfollow(env, Superseded)
}

// Fail reports that the replica cannot continue in its role, for example after a disk error. A
// leader resigns. A follower waits to be probed again.
func (c *Core) Fail(env Env, reason string) {
	if c.Leading() {
		env.Observe(Event{Kind: SteppedDown, Generation: c.generation, Reason: reason})
	}
	c.stepDown(env)
	c.unfollow(env, DiskError)
}

// Lose reports that the copy is damaged. From then on the replica does not vote, confirm or lead.
func (c *Core) Lose(env Env, reason string) {
	if c.lost != "" {
		return
	}
	c.lost = reason
	c.Fail(env, reason)
	c.record.Lost = reason // so that the loss outlasts a restart
	c.unsaved = true
	c.save(env)
}
