// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"margay.dev/wire/control"
)

// This file is how a member without a leader polls the others and campaigns. Its times decide only who
// campaigns and when. Safety depends on none of them.

const (
	minPollPause = 50 * time.Millisecond // doubles up to maxPollPause
	maxPollPause = time.Second
	// ballotWait is how long a majority waits for the ballots of other live members. If a voter has
	// restarted, a bare majority proves less, and restartWait applies.
	ballotWait  = 100 * time.Millisecond
	restartWait = 2 * time.Second
	// A member lets one that is preferred but no better go first for tieWait to twice that. It lets
	// one with a longer log or a fitter broker go first for betterWait.
	tieWait    = 300 * time.Millisecond
	betterWait = 4 * time.Second
	// campaignTimeout allows for thousands of simultaneous elections that share a disk.
	campaignTimeout = 5 * time.Second
	// silentLeaderWait is how long a member waits for a live leader's probe before it asks that leader.
	silentLeaderWait = 2 * time.Second
	// unfitTime is how long a replica that failed to take the lead lets others go first.
	unfitTime = 10 * time.Second
)

// A voter whose disk was rolled back may have forgotten an election. A campaign that depends on
// restarted voters therefore skips at least minSkip generations, and up to skipRange more. It then is
// unlikely to reuse a forgotten generation, whose batches its followers could not tell from its own.
const (
	minSkip   = 16
	skipRange = 1000
)

// election is a replica's state between two leaders.
type election struct {
	resigned  uint64 // a generation whose leader has reported that it does not work
	successor string // named by that leader
	askAt     time.Duration

	request    voteRequest
	votedFor   string
	votedUntil time.Duration

	voters     []voter // the other members; nil before the first poll
	pollAt     time.Duration
	pause      time.Duration
	majorityAt time.Duration // since when a majority has been willing
	promised   uint64        // the highest promise in any ballot
	campaign   campaign
	unfitUntil time.Duration
	wonFrom    time.Duration // when the campaign that was just won began; zero once it has been timed
	lateUntil  time.Duration // until then, it lets others go first even if its log is the best
}

// campaign is a request for votes that has yet to succeed or fail.
type campaign struct {
	generation uint64 // zero if there is none
	position   control.Position
	began      time.Duration
	until      time.Duration
}

// voter is a member and its latest ballot.
type voter struct {
	Election
	node     string
	position control.Position
	session  Session
	asked    bool // a response is outstanding, so the ballot is an old one
	askedAt  time.Duration
}

// restart abandons the poll or campaign, because the assignment has changed or its leader lives.
func (e *election) restart(newLeader bool) {
	e.voters, e.campaign, e.pollAt, e.pause, e.majorityAt = nil, campaign{}, 0, 0, 0
	if newLeader {
		e.successor, e.votedFor, e.askAt = "", "", 0
	}
}

// timeWin notes whether the campaign that was just won took longer than its voters wait. The writes of
// a campaign block, so their duration shows only in the next call.
func (e *election) timeWin(now time.Duration) {
	if e.wonFrom != 0 && now-e.wonFrom >= campaignTimeout {
		e.lateUntil = now + unfitTime
	}
	e.wonFrom = 0
}

func (e *election) voter(node string) *voter {
	if i := slices.IndexFunc(e.voters, func(v voter) bool { return v.node == node }); i >= 0 {
		return &e.voters[i]
	}
	return nil
}

// advanceElected is [Core.Advance] for a shard whose replicas elect the leader.
func (c *Core) advanceElected(now time.Duration, env Env) (wake time.Duration) {
	c.election.timeWin(now)
	if c.unsaved && now >= c.saveAt && !c.save(env) {
		c.saveAt = now + retryDelay
	}
	if c.unsaved {
		wake = c.saveAt
	} else if !c.Leading() {
		wake = c.seekLeader(now, env)
	}
	if !c.Leading() {
		return wake
	}
	if wake = earliest(wake, c.lead(now, env)); !c.Leading() {
		return now // it has resigned, and takes part in the election
	}
	return wake
}

// seekLeader follows the leader, or else votes, polls or campaigns.
func (c *Core) seekLeader(now time.Duration, env Env) time.Duration {
	e := &c.election
	if c.following.active() {
		c.confirm(env)
	}
	if e.request.generation != 0 {
		if at := c.grantVote(now, env); at != 0 {
			return at
		}
	}
	if !c.counts() {
		return 0
	}
	if c.isNamed() {
		return c.beginLeading(now, env)
	}
	if leader, ok := c.liveLeader(env); ok {
		e.restart(false)
		c.vote = control.Vote{}
		return c.watchLeader(now, env, leader)
	}
	if f := &c.following; f.active() && !c.leaderResigned() {
		if at := env.LastPing(f.session) + LeaseDuration; now < at {
			return at // the leader may only be slow
		}
	}
	c.unfollow(env, Superseded)
	if e.campaign.generation != 0 {
		return c.countVotes(now, env)
	}
	if c.awaitsCandidate(now, env) {
		e.restart(false)
		return e.votedUntil
	}
	if at := max(c.voteAfter, c.leasesEnd()); now < at {
		return at
	}
	return c.poll(now, env)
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
		c.ask(env, env.Outbound(c.assigned.Leader), Message{Kind: Poll})
		e.askAt = now + silentLeaderWait
	}
	return e.askAt
}

// ask sends a request with the assignment, and reports whether it did.
func (c *Core) ask(env Env, to Session, m Message) bool {
	m.Shard, m.Election = c.cfg.Shard, &Election{Assignment: c.record.Assignment}
	return to != Session{} && env.Send(to, &m)
}

func (c *Core) countBallot(from Session, m *Message) {
	e := &c.election
	e.promised = max(e.promised, m.Mark)
	if from.Peer == c.assigned.Leader && e.askAt != 0 && m.Generation == 0 && (m.Election.Absent || m.Election.Granted) {
		e.resigned = c.assigned.Generation
	}
	// A ballot for a poll has no generation.
	if v := e.voter(from.Peer); v != nil && v.asked && from == v.session && m.Generation == e.campaign.generation {
		v.Election, v.position, v.asked = *m.Election, m.Position, false
	}
}

// poll asks the other members whether they would vote, and campaigns when it is this member's turn.
func (c *Core) poll(now time.Duration, env Env) time.Duration {
	e, set := &c.election, c.assigned.Replication
	position, err := c.stablePosition(env)
	if err != nil {
		c.voteAfter = now + retryDelay
		return c.voteAfter
	}
	c.vote = control.Vote{Shard: c.cfg.Shard, Generation: c.assigned.Generation, Position: position, Restarted: !c.caughtUp}
	if e.voters == nil && len(set.Members) > 1 {
		observe(env, Event{Kind: LostLeader, Generation: c.assigned.Generation, Peer: c.assigned.Leader, Reason: c.whyLeaderless(env)})
		for _, node := range set.Members {
			if node != c.cfg.Node {
				e.voters = append(e.voters, voter{node: node})
			}
		}
	}
	if now >= e.pollAt {
		c.sendPolls(now, env)
	}
	self := voter{Election: *c.ballot(now, env, 0).Election, node: c.cfg.Node, position: position}
	at := c.turnToCampaign(now, env, self)
	if at == 0 || now < at || env.(Elector).Broker(c.cfg.Node).NotReady {
		if at <= now {
			return e.pollAt
		}
		return min(at, e.pollAt)
	}
	return c.beginCampaign(now, env, position)
}

func (c *Core) sendPolls(now time.Duration, env Env) {
	e := &c.election
	for i := range e.voters {
		v := &e.voters[i]
		session := env.Outbound(v.node)
		if v.asked && session == v.session && now < v.askedAt+campaignTimeout {
			continue
		}
		if v.asked || session != v.session {
			v.Election = Election{}
		}
		v.session, v.askedAt = session, now
		v.asked = c.assigned.Replication.Counts(v.node) && c.ask(env, session, Message{Kind: Poll})
		v.Granted = v.Granted && v.asked
	}
	e.pause = min(max(2*e.pause, minPollPause), maxPollPause)
	e.pollAt = now + e.pause
}

// turnToCampaign returns when this member should campaign, or zero if it cannot win at present.
func (c *Core) turnToCampaign(now time.Duration, env Env, self voter) time.Duration {
	e, set := &c.election, c.assigned.Replication
	willing, support, wait, outstanding := []voter{self}, 1, ballotWait, false
	for _, v := range e.voters {
		if !set.Counts(v.node) {
			continue
		}
		if v.Granted {
			willing = append(willing, v)
		}
		if v.Granted && !v.asked && v.position.Compare(self.position) <= 0 {
			support++
		}
		if v.asked && !v.Granted && env.(Elector).Broker(v.node).Alive {
			outstanding = true
			// With weak acks, a leader that stopped without a handover may hold the only copy of records.
			if v.node == c.assigned.Leader && c.granted.released >= c.assigned.Generation && e.successor == "" {
				wait = restartWait
			}
		}
	}
	if len(willing) < set.Majority() {
		e.majorityAt = 0
		return 0
	}
	e.majorityAt = cmp.Or(e.majorityAt, now)
	if support < set.Majority() {
		return 0
	}
	if slices.ContainsFunc(willing, func(v voter) bool { return v.Restarted }) {
		wait = restartWait
	}
	if !outstanding {
		wait = 0
	}
	best := c.bestCandidate(willing)
	switch {
	case now < e.lateUntil: // two members with slow disks would otherwise depose each other forever
		wait = betterWait + 2*tieWait
	case best.position != self.position || best.isFit() != self.isFit():
		wait = betterWait
	case best.node != self.node || outstanding && e.successor != "" && e.successor != self.node:
		wait = max(wait, tieWait+time.Duration(c.hash(self.node))%tieWait)
	}
	return e.majorityAt + wait
}

func (v voter) isFit() bool { return !v.Unfit && !v.Damaged }

// covers counts the voters that would accept a log that ends at position. If trusted is set, it counts
// only those that have not restarted.
func covers(voters []voter, position control.Position, trusted bool) (n int) {
	for _, v := range voters {
		if v.position.Compare(position) <= 0 && (!trusted || !v.Restarted) {
			n++
		}
	}
	return n
}

// bestCandidate chooses among a willing majority.
func (c *Core) bestCandidate(willing []voter) voter {
	majority := c.assigned.Replication.Majority()
	candidates := slices.DeleteFunc(slices.Clone(willing), func(v voter) bool {
		// Unless voters that have not restarted prove a log complete, position counts before fitness. A
		// damaged copy may be unable to lead.
		proven := covers(willing, v.position, true) >= majority
		outdone := slices.ContainsFunc(willing, func(x voter) bool { return x.position.Compare(v.position) > 0 && !x.Damaged })
		return covers(willing, v.position, false) < majority || !proven && outdone
	})
	return slices.MinFunc(candidates, func(x, y voter) int {
		return cmp.Or(
			trueFirst(x.isFit(), y.isFit()), y.position.Compare(x.position),
			trueFirst(x.node == c.election.successor, y.node == c.election.successor),
			trueFirst(x.node == c.assigned.Leader, y.node == c.assigned.Leader),
			cmp.Compare(c.hash(x.node), c.hash(y.node)),
		)
	})
}

// comparePlaces orders two possible successors: those that a move keeps come first.
func (c *Core) comparePlaces(x, y string) int {
	move := cmp.Or(c.assigned.Replication.Move, &control.Move{})
	return cmp.Or(
		trueFirst(x == move.Leader, y == move.Leader), trueFirst(slices.Contains(move.To, x), slices.Contains(move.To, y)),
		cmp.Compare(c.hash(x), c.hash(y)),
	)
}

func trueFirst(x, y bool) int {
	switch {
	case x == y:
		return 0
	case x:
		return -1
	}
	return 1
}

// hash spreads the leaders of different shards over the brokers. Every replica computes the same value.
func (c *Core) hash(node string) uint32 {
	h := crc32.ChecksumIEEE(fmt.Appendf(nil, "%x/%d/%s", c.cfg.Shard.Log[:], c.cfg.Shard.Shard, node))
	h *= 0x9e3779b1 // a checksum alone is linear, and would order two names alike for many shards
	return h ^ h>>15
}

// nextGeneration returns a generation above every promise that the poll has shown.
func (c *Core) nextGeneration(position control.Position) uint64 {
	e, set := &c.election, c.assigned.Replication
	next := max(c.generation, e.promised) + 1
	willing := slices.DeleteFunc(slices.Clone(e.voters), func(v voter) bool { return !v.Granted })
	willing = append(willing, voter{Election: Election{Restarted: !c.caughtUp}})
	if len(set.Members) > 1 && covers(willing, position, true) < set.Majority() {
		next += minSkip + uint64(c.hash(c.cfg.Node+c.cfg.StartID))%skipRange
	}
	return next
}

func (c *Core) beginCampaign(now time.Duration, env Env, position control.Position) time.Duration {
	e := &c.election
	c.fence(env, c.nextGeneration(position))
	e.campaign = campaign{generation: c.generation, position: position, began: now, until: now + campaignTimeout}
	observe(env, Event{Kind: Campaigning, Generation: c.generation})
	for i := range e.voters {
		v := &e.voters[i]
		v.session, v.Granted = env.Outbound(v.node), false
		v.asked = c.assigned.Replication.Counts(v.node) && c.ask(env, v.session, Message{Kind: Vote, Generation: c.generation, Position: position})
	}
	if err := env.Promise(c.generation); err != nil { // concurrently with the voters' promises
		observe(env, Event{Kind: LostCampaign, Generation: c.generation, Reason: err.Error()})
		return c.failToLead(now)
	}
	return c.countVotes(now, env)
}

// countVotes ends the campaign if it has succeeded or can no longer succeed.
func (c *Core) countVotes(now time.Duration, env Env) time.Duration {
	e, set := &c.election, c.assigned.Replication
	votes, trusted, outstanding := 1, 0, 0
	if c.caughtUp {
		trusted++
	}
	for _, v := range e.voters {
		switch {
		case !set.Counts(v.node):
		case v.Granted:
			if votes++; !v.Restarted {
				trusted++
			}
		case v.asked && env.Outbound(v.node) == v.session:
			outstanding++
		}
	}
	majority := set.Majority()
	if votes >= majority {
		// Further votes may prove that the log is complete.
		e.campaign.until = min(e.campaign.until, now+ballotWait)
		if trusted >= majority || trusted+outstanding < majority || now >= e.campaign.until {
			return c.win(now, env, trusted >= majority && !set.Forced)
		}
	} else if votes+outstanding < majority || now >= e.campaign.until {
		reason := "too many members refused or are unreachable"
		if votes+outstanding >= majority {
			reason = "too few members voted in time"
		}
		observe(env, Event{Kind: LostCampaign, Generation: e.campaign.generation, Reason: reason})
		e.restart(false)
		c.voteAfter = now + minPollPause + time.Duration(c.hash(c.cfg.Node))%minPollPause
		return c.voteAfter
	}
	return e.campaign.until
}

// win writes the assignment of the new generation. proven reports that voters which have not restarted
// show that the log holds every committed batch.
func (c *Core) win(now time.Duration, env Env, proven bool) time.Duration {
	won, set := c.election.campaign, *c.assigned.Replication
	set.LeaderStart, set.Elected = c.cfg.StartID, won.position
	if !proven {
		set.CompleteSince = won.generation
	} else if set.CompleteSince == 0 { // nothing is known about earlier elections
		set.CompleteSince = c.assigned.Generation
	}
	if err := c.write(env, won.generation, set); err != nil {
		observe(env, Event{Kind: LostCampaign, Generation: won.generation, Reason: err.Error()})
		c.attempted = won.generation
		return c.failToLead(now)
	}
	c.election.restart(true)
	c.election.wonFrom = won.began
	c.vote = control.Vote{}
	for _, node := range set.Members { // before the log is replayed, which may take long
		if node != c.cfg.Node && set.Counts(node) {
			c.ask(env, env.Outbound(node), Message{Kind: Announce})
		}
	}
	return c.beginLeading(now, env)
}

// beginLeading takes the lead of the generation whose assignment names this process.
func (c *Core) beginLeading(now time.Duration, env Env) time.Duration {
	if env.(Elector).Broker(c.cfg.Node).NotReady {
		return now + maxPollPause
	}
	generation := c.assigned.Generation
	if c.takeLead(now, env); c.Leading() {
		c.beginAdoption(env)
		return 0
	}
	for _, node := range c.assigned.Replication.Members {
		if session := env.Outbound(node); node != c.cfg.Node && session != (Session{}) {
			env.Send(session, &Message{Kind: Release, Shard: c.cfg.Shard, Generation: generation})
		}
	}
	return c.failToLead(now)
}

func (c *Core) failToLead(now time.Duration) time.Duration {
	c.election.restart(false)
	c.election.unfitUntil, c.voteAfter = now+unfitTime, now+retryDelay
	return c.voteAfter
}
