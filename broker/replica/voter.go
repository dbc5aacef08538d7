// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"margay.dev/wire/control"
)

// This file is a replica's part in the elections of other candidates.

// voteRequest is a request for a vote that waits for a lease to end.
type voteRequest struct {
	from       Session
	generation uint64
	position   control.Position
	assignment control.Assignment
}

// receiveElection handles a message of elections, whose assignment has been merged.
func (c *Core) receiveElection(now time.Duration, env Env, from Session, m *Message) {
	switch m.Kind {
	case Poll:
		c.answerPoll(now, env, from, m)
	case Vote:
		c.considerVote(now, env, from, m)
	case Ballot:
		c.countBallot(from, m)
	case Announce:
		c.confirmStored(env, from, m)
	default:
		c.noteStored(env, from, m)
	}
}

// counts reports whether this replica may vote and lead.
func (c *Core) counts() bool { return c.lost == "" && c.assigned.Replication.Counts(c.cfg.Node) }

// isNamed reports whether this process is the leader of the current generation and has yet to begin.
func (c *Core) isNamed() bool {
	a := &c.assigned
	return a.Leader == c.cfg.Node && a.Replication.LeaderStart == c.cfg.StartID && a.Generation == c.generation && c.attempted < a.Generation
}

// leaderResigned reports whether the assignment's leader is known not to lead, or must not be followed.
func (c *Core) leaderResigned() bool {
	a := &c.assigned
	return a.Leader == c.cfg.Node || !a.Replication.Counts(a.Leader) || a.Generation < c.generation ||
		a.Generation <= max(c.granted.released, c.election.resigned)
}

// liveLeader returns the broker of the assignment's leader, and reports whether it is another one that
// still leads, as far as this replica knows.
func (c *Core) liveLeader(env Env) (Broker, bool) {
	if c.leaderResigned() {
		return Broker{}, false
	}
	b := env.(Elector).Broker(c.assigned.Leader)
	return b, b.Alive && b.StartID == c.assigned.Replication.LeaderStart
}

// awaitsCandidate reports whether a campaign that this replica has voted in may still succeed.
func (c *Core) awaitsCandidate(now time.Duration, env Env) bool {
	e := &c.election
	return e.votedFor != "" && now < e.votedUntil && env.(Elector).Broker(e.votedFor).Alive
}

// ballot returns a response that does not grant a request for the given generation.
func (c *Core) ballot(now time.Duration, env Env, generation uint64) *Message {
	self := env.(Elector).Broker(c.cfg.Node)
	return &Message{Kind: Ballot, Shard: c.cfg.Shard, Generation: generation, Mark: c.generation, Election: &Election{
		Assignment: c.record.Assignment, Absent: !c.counts(), Restarted: !c.caughtUp,
		Unfit: self.Unfit || self.NotReady || now < c.election.unfitUntil, Damaged: self.Damaged,
	}}
}

// answerPoll tells a member whether this replica would vote. A replica with a live leader declines,
// so a member that was cut off cannot depose that leader when it returns.
func (c *Core) answerPoll(now time.Duration, env Env, from Session, m *Message) {
	e := &c.election
	if from.Peer == c.assigned.Leader && m.Election.Assignment.Generation == c.assigned.Generation {
		e.resigned = c.assigned.Generation // a leader does not poll
	}
	if from.Peer == e.votedFor {
		e.votedFor = "" // its campaign has failed
	}
	response := c.ballot(now, env, 0)
	_, led := c.liveLeader(env)
	if !led && c.counts() && !c.Leading() && !c.isNamed() && e.campaign.generation == 0 && !c.awaitsCandidate(now, env) && c.save(env) {
		c.unfollow(env, Superseded)
		position, err := c.stablePosition(env)
		response.Position, response.Election.Granted = position, err == nil
		if v := e.voter(from.Peer); err == nil && v != nil && !v.Granted && !v.asked {
			e.pollAt = 0 // this member may complete a majority
		}
	}
	env.Send(from, response)
}

// considerVote refuses a request for a vote, or keeps it for [Core.grantVote].
func (c *Core) considerVote(now time.Duration, env Env, from Session, m *Message) {
	// One candidate at most gets this replica's vote in a generation.
	if m.Generation <= c.generation || !c.counts() {
		env.Send(from, c.ballot(now, env, m.Generation))
		return
	}
	c.fence(env, m.Generation)
	c.election.request = voteRequest{from, m.Generation, m.Position, m.Election.Assignment}
}

// grantVote responds to the waiting request. It returns a time if the request must wait until then.
func (c *Core) grantVote(now time.Duration, env Env) time.Duration {
	e := &c.election
	request := e.request
	// A candidate with an older assignment might count a majority of a set that has been replaced.
	granted := request.generation == c.generation && request.assignment.Compare(c.assigned) >= 0 && c.counts()
	if at := c.leasesEnd(); granted && now < at {
		return at
	}
	e.request = voteRequest{}
	response := c.ballot(now, env, request.generation)
	if granted {
		position, err := c.stablePosition(env)
		granted = err == nil && request.position.Compare(position) >= 0 && request.generation == c.generation
		response.Position = position
	}
	if granted && env.Promise(request.generation) == nil {
		response.Election.Granted = true
		e.votedFor, e.votedUntil = request.from.Peer, now+campaignTimeout
	}
	env.Send(request.from, response)
	return 0
}

// leasesEnd returns the time until which a leader may rely on this replica not to vote.
func (c *Core) leasesEnd() time.Duration {
	last := c.generation - 1 // the control plane opens one generation after the other
	if c.elects() {
		last = c.assigned.Generation // a follower stores the assignment first
	}
	if c.granted.released >= last {
		return 0 // the last leader has stopped, and its own election outlasted all earlier leases
	}
	if c.isAlone() {
		return 0
	}
	// The previous process may have granted a lease just before it ended.
	return max(c.granted.expiry(), c.cfg.Started+LeaseDuration)
}
