// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// This file is step 3 of an [election]: a candidate asks for votes, the voters grant or refuse them,
// and the candidate counts.

// campaignTimeout allows for thousands of simultaneous elections that share a disk.
const campaignTimeout = 5 * time.Second

// A voter whose disk was rolled back may have forgotten an election. A campaign that depends on
// restarted voters therefore skips at least minSkip generations, and up to skipRange more. It then is
// unlikely to reuse a forgotten generation, whose batches its followers could not tell from its own.
const (
	minSkip   = 16
	skipRange = 1000
)

// campaign is a request for votes that has yet to succeed or fail.
type campaign struct {
	generation uint64             // zero if there is no campaign
	position   brokerapi.Position // end of the candidate's log
	began      time.Duration
	until      time.Duration // when the candidate stops waiting for votes
}

// beginCampaign makes the replica a candidate, whose log ends at position.
func (c *Core) beginCampaign(now time.Duration, env Env, position brokerapi.Position) time.Duration {
	e := &c.election
	c.fence(env, c.nextGeneration(position))
	e.campaign = campaign{generation: c.generation, position: position, began: now, until: now + campaignTimeout}
	env.Observe(Event{Kind: Campaigning, Generation: c.generation})
	for i := range e.voters {
		v := &e.voters[i]
		v.session = env.Outbound(v.node)
		v.Granted = false // a response to the poll is not a vote
		c.askVoter(env, v, &Message{Kind: Vote, Generation: c.generation, Position: position})
	}
	// This promise is the candidate's own vote. It comes after the requests, so that all members
	// write theirs concurrently.
	if err := env.Promise(c.generation); err != nil {
		env.Observe(Event{Kind: LostCampaign, Generation: c.generation, Reason: err.Error()})
		return c.failToLead(now)
	}
	return c.countVotes(now, env)
}

// nextGeneration returns a generation above every promise that the poll has shown.
func (c *Core) nextGeneration(position brokerapi.Position) uint64 {
	e, set := &c.election, c.assigned.Replication
	next := max(c.generation, e.promised) + 1
	willing := slices.DeleteFunc(slices.Clone(e.voters), func(v voter) bool { return !v.Granted })
	_, trusted := countSupport(willing, position)
	if c.caughtUp {
		trusted++
	}
	if len(set.Members) > 1 && trusted < set.Majority() { // see minSkip
		next += minSkip + uint64(c.hash(c.cfg.Node+c.cfg.StartID))%skipRange
	}
	return next
}

// considerVote refuses a request for a vote, or keeps it for [Core.grantVote].
func (c *Core) considerVote(now time.Duration, env Env, request voteRequest) {
	var reason string
	switch {
	case !c.counts(): // it may have forgotten its votes and what it confirmed
		reason = doesNotCount
	case request.generation <= c.generation: // one candidate at most gets its vote in a generation
		reason = "it has already seen that generation"
	default:
		c.fence(env, request.generation) // stops renewing the lease, which can now run out
		c.election.request = request
		return
	}
	env.Observe(Event{Kind: RefusedVote, Generation: request.generation, Peer: request.from.Peer, Reason: reason})
	response := c.refusingBallot(now, env, request.generation)
	env.Send(request.from, response.message(c.cfg.Shard))
}

// grantVote responds to the waiting request. It returns a time if the request must wait until then.
func (c *Core) grantVote(now time.Duration, env Env) time.Duration {
	e := &c.election
	request := e.request
	reason := c.refuseVote(request)
	leaseEnd := c.leasesEnd(c.assigned.Generation)
	if reason == "" && now < leaseEnd { // until then, the old leader may serve reads
		return leaseEnd
	}
	e.request = voteRequest{}
	response := c.refusingBallot(now, env, request.generation)
	if reason == "" {
		response.position, reason = c.promiseVote(env, request)
	}
	event := Event{Kind: RefusedVote, Generation: request.generation, Peer: request.from.Peer, Reason: reason}
	if reason == "" {
		event.Kind = Voted
		response.Granted = true
		e.votedFor = request.from.Peer
		e.votedUntil = now + campaignTimeout
	}
	env.Observe(event)
	env.Send(request.from, response.message(c.cfg.Shard))
	return 0
}

// refuseVote returns why a request fails whatever the log holds, or "".
func (c *Core) refuseVote(request voteRequest) string {
	switch {
	case request.generation != c.generation: // it rose while the request waited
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
func (c *Core) promiseVote(env Env, request voteRequest) (_ brokerapi.Position, reason string) {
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
	// Without the promise, a restarted voter could vote again in this generation, or follow an older one.
	if err := env.Promise(request.generation); err != nil {
		return position, "it cannot store its promise"
	}
	return position, ""
}

// tally counts a campaign's votes, including the candidate's own.
type tally struct {
	votes       int
	trusted     int // votes of members that have not restarted
	outstanding int // members that may still vote
}

func (c *Core) tallyVotes(env Env) tally {
	t := tally{votes: 1}
	if c.caughtUp {
		t.trusted++
	}
	for _, v := range c.election.voters {
		switch {
		case !c.assigned.Replication.Counts(v.node): // it may have been found lost since it voted
		case v.Granted:
			t.votes++
			if !v.Restarted { // a restarted voter's files may have been rolled back
				t.trusted++
			}
		case v.asked && env.Outbound(v.node) == v.session: // a request ends with its session
			t.outstanding++
		}
	}
	return t
}

// countVotes ends the campaign if it has succeeded or can no longer succeed.
func (c *Core) countVotes(now time.Duration, env Env) time.Duration {
	campaign, set := &c.election.campaign, c.assigned.Replication
	majority := set.Majority()
	t := c.tallyVotes(env)
	if t.votes >= majority { // it has won, and waits only briefly for a proof that its log is complete
		campaign.until = min(campaign.until, now+ballotWait)
	}
	timedOut := now >= campaign.until
	switch {
	case t.trusted >= majority:
		return c.win(now, env, !set.Forced) // a forced set need not overlap any earlier majority
	case t.votes >= majority && (timedOut || t.trusted+t.outstanding < majority):
		return c.win(now, env, false)
	case t.votes+t.outstanding < majority:
		return c.loseCampaign(now, env, "too many members refused or are unreachable")
	case timedOut:
		return c.loseCampaign(now, env, "too few members voted in time")
	}
	return campaign.until
}

func (c *Core) loseCampaign(now time.Duration, env Env, reason string) time.Duration {
	env.Observe(Event{Kind: LostCampaign, Generation: c.election.campaign.generation, Reason: reason})
	c.election.abandon()
	jitter := time.Duration(c.hash(c.cfg.Node)) % minPollPause // so that two candidates do not tie again
	c.voteAfter = now + minPollPause + jitter
	return c.voteAfter
}
