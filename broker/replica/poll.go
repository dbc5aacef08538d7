// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// This file is step 2 of an [election]: a member polls, the others respond, and it notes their ballots.

// The interval between two polls doubles from minPollPause to maxPollPause.
const (
	minPollPause = 50 * time.Millisecond
	maxPollPause = time.Second
)

// Reasons that apply to both polls and votes.
const (
	doesNotCount = "its copy is lost or is not a member"
	cannotFlush  = "it cannot flush its log"
)

// poll asks the other members whether they would vote, and campaigns when it is this member's turn.
func (c *Core) poll(now time.Duration, env Env) time.Duration {
	e := &c.election
	position, err := c.stablePosition(env)
	if err != nil {
		c.voteAfter = now + retryDelay
		return c.voteAfter
	}
	c.noteVote(position)
	if e.voters == nil {
		c.listVoters(env)
	}
	if now >= e.pollAt {
		c.sendPolls(now, env)
	}
	self := voter{Election: c.refusingBallot(now, env, pollGeneration).Election, node: c.cfg.Node, position: position}
	at := c.turnToCampaign(now, env, self)
	switch {
	case at == 0: // it cannot win at present
		return e.pollAt
	case now < at: // another member may go first
		return min(at, e.pollAt)
	case env.Broker(c.cfg.Node).NotReady: // it would win and then not serve
		return e.pollAt
	}
	return c.beginCampaign(now, env, position)
}

// listVoters begins the first poll since the leader was lost.
func (c *Core) listVoters(env Env) {
	members := c.assigned.Replication.Members
	if len(members) <= 1 {
		return
	}
	env.Observe(Event{Kind: LostLeader, Generation: c.assigned.Generation, Peer: c.assigned.Leader, Reason: c.whyLeaderless(env)})
	for _, node := range members {
		if node != c.cfg.Node {
			c.election.voters = append(c.election.voters, voter{node: node})
		}
	}
}

func (c *Core) sendPolls(now time.Duration, env Env) {
	e := &c.election
	for i := range e.voters {
		v := &e.voters[i]
		session := env.Outbound(v.node)
		if v.asked && session == v.session && now < v.askedAt+campaignTimeout {
			continue // a session loses no message, so the ballot is still to come
		}
		if v.asked || session != v.session { // its last ballot may be long out of date
			v.Election = Election{}
		}
		v.session = session
		v.askedAt = now
		c.askVoter(env, v, &Message{Kind: Poll})
		if !v.asked {
			v.Granted = false
		}
	}
	e.pause = min(max(2*e.pause, minPollPause), maxPollPause)
	e.pollAt = now + e.pause
}

// askVoter sends a poll or a request for a vote, unless the member's copy is lost.
func (c *Core) askVoter(env Env, v *voter, m *Message) {
	v.asked = false
	if c.assigned.Replication.Counts(v.node) {
		v.asked = c.ask(env, v.session, m)
	}
}

// answerPoll tells a member whether this replica would vote. A replica with a live leader declines,
// so a member that was cut off cannot depose that leader when it returns.
func (c *Core) answerPoll(now time.Duration, env Env, from Session, theirs brokerapi.Assignment) {
	e := &c.election
	if from.Peer == c.assigned.Leader && theirs.Generation == c.assigned.Generation {
		e.resigned = c.assigned.Generation // a leader does not poll
	}
	if from.Peer == e.votedFor {
		e.votedFor = "" // its campaign has failed
	}
	response := c.refusingBallot(now, env, pollGeneration)
	reason := c.declinePoll(now, env)
	if reason == "" {
		response.position, reason = c.prepareToVote(env)
	}
	if reason != "" {
		env.Observe(Event{Kind: DeclinedPoll, Generation: c.generation, Peer: from.Peer, Reason: reason})
	} else if v := e.voter(from.Peer); v != nil && !v.Granted && !v.asked {
		e.pollAt = 0 // poll again at once: the sender may complete this replica's own majority
	}
	response.Granted = reason == ""
	env.Send(from, response.message(c.cfg.Shard))
}

// declinePoll returns why this replica would not vote now, or "" if it would.
func (c *Core) declinePoll(now time.Duration, env Env) string {
	switch c.role() {
	case roleNonVoter: // it may have forgotten what it confirmed
		return doesNotCount
	case roleLeader, roleLeaderElect:
		return "it is the leader"
	case roleCandidate: // a second campaign would end the first
		return "it is a candidate itself"
	case roleFollower, roleLeaderless:
	}
	if _, led := c.liveLeader(env); led { // only the member that polls has lost the leader
		return "its leader is alive"
	}
	if c.awaitsCandidate(now, env) {
		return "it has voted for another candidate"
	}
	return ""
}

// prepareToVote stops following and flushes the log, so that a vote would report the same position.
// It returns that position, or why the replica could not vote.
func (c *Core) prepareToVote(env Env) (_ brokerapi.Position, reason string) {
	saved := c.save(env)
	if !saved {
		return brokerapi.Position{}, "it cannot store the assignment"
	}
	c.unfollow(env, Superseded)
	position, err := c.stablePosition(env)
	if err != nil {
		return position, cannotFlush
	}
	return position, ""
}

// refusingBallot returns a ballot that does not grant a request for the given generation.
func (c *Core) refusingBallot(now time.Duration, env Env, generation uint64) ballot {
	self := env.Broker(c.cfg.Node)
	return ballot{
		generation: generation,
		promised:   c.generation,
		Assignment: c.record.Assignment,
		Absent:     !c.counts(),
		Restarted:  !c.caughtUp,
		Unfit:      self.Unfit || self.NotReady || now < c.election.unfitUntil || (self.LacksStore && c.peerHasStore(env)),
		Damaged:    self.Damaged,
	}
}

// peerHasStore reports whether another live member can use the store. If none can, lacking it must not make
// all members unfit, because a full disk would then be as good as any other.
func (c *Core) peerHasStore(env Env) bool {
	set := c.assigned.Replication
	return slices.ContainsFunc(set.Members, func(node string) bool {
		peer := env.Broker(node)
		return peer.Alive && set.Counts(node) && !peer.LacksStore && !peer.Unfit && !aboutToLeave(set, node)
	})
}

// aboutToLeave reports whether a move is ready to remove a member. Its store must not win it the lead: the
// control plane would order another handover at once, and the elections would never end.
func aboutToLeave(set *brokerapi.Replication, node string) bool {
	if set.Move == nil || slices.Contains(set.Move.To, node) {
		return false
	}
	// While its replacement is still copying, the control plane orders no handover.
	surplus := len(set.Members)-len(set.Lost) > len(set.Move.To)
	return surplus || set.Learner == ""
}

// noteBallot records the response to a poll or to a request for a vote. The next call of
// [Core.Advance] counts it.
func (c *Core) noteBallot(from Session, b ballot) {
	e := &c.election
	e.promised = max(e.promised, b.promised)
	askedLeader := from.Peer == c.assigned.Leader && e.askAt != 0 // see [Core.watchLeader]
	if askedLeader && b.generation == pollGeneration && (b.Absent || b.Granted) {
		e.resigned = c.assigned.Generation // a leader would have declined
	}
	v := e.voter(from.Peer)
	if v == nil || !v.asked || from != v.session {
		return
	}
	// Without a campaign, this is pollGeneration. A late response to a poll must not count as a vote.
	if b.generation != e.campaign.generation {
		return
	}
	v.Election = b.Election
	v.position = b.position
	v.asked = false
}
