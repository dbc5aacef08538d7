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
	reason := c.declinePoll(now, env)
	if reason == "" && !c.save(env) {
		reason = "it cannot store the assignment"
	}
	if reason == "" {
		c.unfollow(env, Superseded)
		var err error
		if response.Position, err = c.stablePosition(env); err != nil {
			reason = cannotFlush
		}
	}
	if reason != "" {
		observe(env, Event{Kind: DeclinedPoll, Generation: c.generation, Peer: from.Peer, Reason: reason})
	} else if v := e.voter(from.Peer); v != nil && !v.Granted && !v.asked {
		e.pollAt = 0 // this member may complete a majority
	}
	response.Election.Granted = reason == ""
	env.Send(from, response)
}

// Reasons that apply to both polls and votes.
const (
	doesNotCount = "its copy is lost or is not a member"
	cannotFlush  = "it cannot flush its log"
)

// declinePoll returns why this replica would not vote now, or "" if it would.
func (c *Core) declinePoll(now time.Duration, env Env) string {
	_, led := c.liveLeader(env)
	switch {
	case !c.counts(): // it may have forgotten what it confirmed
		return doesNotCount
	case c.Leading() || c.isNamed():
		return "it is the leader"
	case led: // only the member that polls has lost the leader
		return "its leader is alive"
	case c.election.campaign.generation != 0: // a second campaign would end the first
		return "it is a candidate itself"
	case c.awaitsCandidate(now, env):
		return "it has voted for another candidate"
	}
	return ""
}

// considerVote refuses a request for a vote, or keeps it for [Core.grantVote].
func (c *Core) considerVote(now time.Duration, env Env, from Session, m *Message) {
	var reason string
	switch {
	case !c.counts():
		reason = doesNotCount
	case m.Generation <= c.generation: // one candidate at most gets this replica's vote in a generation
		reason = "it has already seen that generation"
	default:
		c.fence(env, m.Generation)
		c.election.request = voteRequest{from, m.Generation, m.Position, m.Election.Assignment}
		return
	}
	observe(env, Event{Kind: RefusedVote, Generation: m.Generation, Peer: from.Peer, Reason: reason})
	env.Send(from, c.ballot(now, env, m.Generation))
}

// grantVote responds to the waiting request. It returns a time if the request must wait until then.
func (c *Core) grantVote(now time.Duration, env Env) time.Duration {
	e := &c.election
	request := e.request
	reason := c.refuseVote(request)
	if at := c.leasesEnd(); reason == "" && now < at {
		return at
	}
	e.request = voteRequest{}
	response := c.ballot(now, env, request.generation)
	if reason == "" {
		response.Position, reason = c.promiseVote(env, request)
	}
	event := Event{Kind: RefusedVote, Generation: request.generation, Peer: request.from.Peer, Reason: reason}
	if reason == "" {
		response.Election.Granted, event.Kind = true, Voted
		e.votedFor, e.votedUntil = request.from.Peer, now+campaignTimeout
	}
	observe(env, event)
	env.Send(request.from, response)
	return 0
}

// refuseVote returns why a request fails whatever the log holds, or "".
func (c *Core) refuseVote(request voteRequest) string {
	switch {
	case request.generation != c.generation:
		return "it has seen a later generation"
	case request.assignment.Compare(c.assigned) < 0: // the candidate might count a majority of a replaced set
		return "the candidate's assignment is older than its own"
	case !c.counts():
		return doesNotCount
	}
	return ""
}

// promiseVote flushes the log and stores the promise, if the candidate's log is at least its own. It
// returns the log's position, and the reason if the replica must not vote.
func (c *Core) promiseVote(env Env, request voteRequest) (_ control.Position, reason string) {
	position, err := c.stablePosition(env)
	if err != nil {
		return position, cannotFlush
	}
	if request.position.Compare(position) < 0 { // the candidate may lack committed batches
		return position, "the candidate's log is behind its own"
	}
	if request.generation != c.generation { // the log held a batch of a later generation
		return position, "it has seen a later generation"
	}
	if env.Promise(request.generation) != nil {
		return position, "it cannot store its promise"
	}
	return position, ""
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
