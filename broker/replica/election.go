// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// election is a replica's state between two leaders. An election has five steps, and each file gives
// both sides of its step in the order in which they happen.
//
//  1. Notice (this file). A member finds that its leader is silent, has restarted or has resigned. It
//     stops following, and waits for the lease that it granted to expire.
//  2. Poll (poll.go). It asks the other members whether they would vote. That changes no promise. If
//     a majority is willing, the best member goes first (preference.go).
//  3. Vote (vote.go). That candidate asks for votes in a generation above every promise. A voter
//     waits out its lease, flushes its log, and stores a promise before it votes.
//  4. Win (win.go). With a majority, the candidate stores the generation's assignment and announces it.
//  5. Open (win.go). It appends the opening batch, and is the leader. It then probes its followers
//     (leader.go), which truncate what it lacks (discard.go).
//
// Safety depends on steps 3 to 5, and on the lease. All other times decide only who campaigns and when.
type election struct {
	// Step 1.
	resigned  uint64        // a generation whose leader has reported that it does not work
	successor string        // member that the last leader named to campaign first
	askAt     time.Duration // when to ask a live leader that has not probed; zero if it has

	// Step 2.
	voters     []voter       // the other members; nil before the first poll
	pollAt     time.Duration // time of the next poll
	pause      time.Duration // last interval between two polls
	majorityAt time.Duration // since when a majority has been willing; zero if none is
	awaited    ballotDelay   // how long that majority has waited for further ballots
	promised   uint64        // highest promise in any ballot
	unfitUntil time.Duration // until when this replica reports itself as unfit
	lateUntil  time.Duration // until when it lets others go first, even if its log is the best

	// Step 3, as the candidate.
	campaign campaign

	// Step 3, as a voter.
	request    voteRequest   // waits for a lease to end; zero if there is none
	votedFor   string        // candidate that has this replica's latest vote
	votedUntil time.Duration // when that candidate's campaign times out

	// Step 4.
	wonFrom time.Duration // when the campaign that was just won began; zero once it has been timed
}

// voter is a member and its latest ballot.
type voter struct {
	Election
	node     string
	position brokerapi.Position // end of its log
	session  Session            // session on which it was last asked
	asked    bool               // a response is outstanding, so the ballot is an old one
	askedAt  time.Duration      // time of the last poll
}

// silentLeaderWait is how long a member waits for a live leader's probe before it asks that leader.
const silentLeaderWait = 2 * time.Second

// Advance does the work that is due: it stores the assignment, and then confirms, votes, takes the lead,
// ships or commits. It returns the time at which it must be called again, or zero if it waits only for events.
func (c *Core) Advance(now time.Duration, env Env) (wake time.Duration) {
	c.election.timeWin(now)
	c.retrySave(now, env)
	if c.unsaved { // after a restart, it would not know the assignment that it had acted on
		wake = c.saveAt
	} else if !c.Leading() {
		wake = c.seekLeader(now, env)
	}
	if !c.Leading() {
		return wake
	}
	wake = earliest(wake, c.lead(now, env))
	if !c.Leading() {
		return now // it has resigned, and takes part in the election
	}
	return wake
}

// seekLeader does the work of every role but the leader's. It returns the time at which it must be
// called again, or zero.
func (c *Core) seekLeader(now time.Duration, env Env) time.Duration {
	if c.following.active() {
		c.confirm(env)
	}
	if c.election.request.generation != 0 {
		leaseEnd := c.grantVote(now, env)
		if leaseEnd != 0 {
			return leaseEnd
		}
	}
	switch c.role() {
	case roleFollower, roleLeaderless:
		return c.checkLeader(now, env) // steps 1 and 2
	case roleCandidate:
		return c.countVotes(now, env) // steps 3 and 4
	case roleLeaderElect:
		return c.beginLeading(now, env) // step 5
	case roleLeader, roleNonVoter:
	}
	return 0
}

// receiveElection handles a message of elections, whose assignment has been merged.
func (c *Core) receiveElection(now time.Duration, env Env, from Session, m *Message) {
	switch m.Kind {
	case Poll:
		c.answerPoll(now, env, from, m.Election.Assignment)
	case Vote:
		c.considerVote(now, env, m.voteRequest(from))
	case Ballot:
		c.noteBallot(from, m.ballot())
	case Announce:
		c.confirmStored(env, from, m)
	case Stored:
		c.noteStored(env, from, m.stored())
	default:
	}
}

// checkLeader is step 1: it polls once the replica has no leader and owes no one a lease.
func (c *Core) checkLeader(now time.Duration, env Env) time.Duration {
	e := &c.election
	if leader, ok := c.liveLeader(env); ok {
		e.abandon()
		c.vote = brokerapi.Vote{}
		return c.watchLeader(now, env, leader)
	}
	if c.following.active() && !c.leaderResigned() {
		// The leader may only be slow. No vote is possible during its lease, so following costs nothing.
		if at := env.LastPing(c.following.session) + LeaseDuration; now < at {
			return at
		}
	}
	c.unfollow(env, Superseded)
	if c.awaitsCandidate(now, env) { // a second campaign would end the first
		e.abandon()
		return e.votedUntil
	}
	// A candidate votes for itself, so it waits for its lease like any voter.
	if at := max(c.voteAfter, c.leasesEnd(c.assigned.Generation)); now < at {
		return at
	}
	return c.poll(now, env)
}

// liveLeader returns the broker of the assignment's leader, and reports whether it is another one that
// still leads, as far as this replica knows.
func (c *Core) liveLeader(env Env) (Broker, bool) {
	if c.leaderResigned() {
		return Broker{}, false
	}
	b := env.Broker(c.assigned.Leader)
	restarted := b.StartID != c.assigned.Replication.LeaderStart // only the elected process may lead
	return b, b.Alive && !restarted
}

// leaderResigned reports whether the assignment's leader is known not to lead, or must not be followed.
func (c *Core) leaderResigned() bool {
	a := &c.assigned
	switch {
	case a.Leader == c.cfg.Node: // a replica that leads does not ask
		return true
	case !a.Replication.Counts(a.Leader): // there is no leader, or its copy is lost
		return true
	case a.Generation < c.generation: // this replica refuses that leader's generation
		return true
	}
	return a.Generation <= max(c.granted.released, c.election.resigned)
}

// watchLeader asks a live leader that does not replicate to this member whether it leads. It may not
// know of the shard, or its release may have been lost.
func (c *Core) watchLeader(now time.Duration, env Env, leader Broker) time.Duration {
	e := &c.election
	switch {
	case c.following.active() && c.following.session == leader.Inbound:
		e.askAt = 0
	case e.askAt == 0:
		e.askAt = now + silentLeaderWait
	case now >= e.askAt:
		c.ask(env, env.Outbound(c.assigned.Leader), &Message{Kind: Poll})
		e.askAt = now + silentLeaderWait
	}
	return e.askAt
}

// awaitsCandidate reports whether a campaign that this replica has voted in may still succeed.
func (c *Core) awaitsCandidate(now time.Duration, env Env) bool {
	e := &c.election
	return e.votedFor != "" && now < e.votedUntil && env.Broker(e.votedFor).Alive
}

// ask sends a request with the assignment, and reports whether it did.
func (c *Core) ask(env Env, to Session, m *Message) bool {
	if to == (Session{}) {
		return false
	}
	m.Shard = c.cfg.Shard
	m.Election = &Election{Assignment: c.record.Assignment}
	return env.Send(to, m)
}

// abandon ends the poll or the campaign.
func (e *election) abandon() {
	e.voters = nil
	e.campaign = campaign{}
	e.pollAt = 0
	e.pause = 0
	e.majorityAt = 0
	e.awaited = ballotDelay{}
}

// forgetLeader drops what concerned the last leader and its replacement, once there is a new one.
func (e *election) forgetLeader() {
	e.successor = ""
	e.votedFor = ""
	e.askAt = 0
}

func (e *election) voter(node string) *voter {
	if i := slices.IndexFunc(e.voters, func(v voter) bool { return v.node == node }); i >= 0 {
		return &e.voters[i]
	}
	return nil
}
