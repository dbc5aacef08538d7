// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// This file decides which member campaigns first after a poll. Every member ranks the same ballots in
// the same way, so usually only one campaigns. Safety depends on nothing here.

const (
	// ballotWait is how long a majority waits for the ballots of other live members. If a voter has
	// restarted, a bare majority proves less, and restartWait applies.
	ballotWait  = 100 * time.Millisecond
	restartWait = 2 * time.Second
	// A member lets one that is preferred but no better go first for tieWait to twice that. It lets
	// one with a longer log or a fitter broker go first for betterWait.
	tieWait    = 300 * time.Millisecond
	betterWait = 4 * time.Second
)

// pollResult sums up the ballots of a poll.
type pollResult struct {
	willing     []voter // members that would vote for some candidate, including this one
	support     int     // members that would vote for this one, including itself
	outstanding bool    // a live member has yet to respond
	// leaderOutstanding means that one of those is a leader that stopped without a handover. With weak
	// acks, it may hold the only copy of records.
	leaderOutstanding bool
}

// needsMissingBallot reports whether a member that has yet to respond may hold more than the majority.
func (r pollResult) needsMissingBallot() bool {
	restarted := slices.ContainsFunc(r.willing, func(v voter) bool { return v.Restarted })
	return r.outstanding && (restarted || r.leaderOutstanding)
}

// ballotDelay measures a majority's wait for a ballot that it needs.
type ballotDelay struct {
	waiting bool
	length  time.Duration // restartWait until the wait ends; zero if there was none
}

// update notes whether the ballot is still missing. elapsed counts from when the majority formed.
func (d *ballotDelay) update(missing bool, elapsed time.Duration) {
	switch {
	case missing:
		d.length = restartWait
	case d.waiting:
		d.length = min(elapsed, restartWait)
	}
	d.waiting = missing
}

// turnToCampaign returns when this member should campaign, or zero if it cannot win at present.
func (c *Core) turnToCampaign(now time.Duration, env Env, self voter) time.Duration {
	e := &c.election
	majority := c.assigned.Replication.Majority()
	result := c.countPoll(env, self)
	if len(result.willing) < majority {
		e.majorityAt = 0
		e.awaited = ballotDelay{}
		return 0
	}
	e.majorityAt = cmp.Or(e.majorityAt, now)
	e.awaited.update(result.needsMissingBallot(), now-e.majorityAt)
	if result.support < majority { // a campaign would fail, and raise every voter's generation
		return 0
	}
	// Over slow links, a release reaches the members far apart in time. Until the last has it, this member
	// seems to be the only one that can win.
	if env.Broker(c.cfg.Node).SlowLinks {
		return e.majorityAt + betterWait + 2*tieWait
	}
	return e.majorityAt + c.campaignDelay(now, result, self)
}

func (c *Core) countPoll(env Env, self voter) pollResult {
	e := &c.election
	result := pollResult{willing: []voter{self}, support: 1}
	noHandover := c.granted.released >= c.assigned.Generation && e.successor == ""
	for _, v := range e.voters {
		switch {
		case !c.assigned.Replication.Counts(v.node):
		case v.Granted:
			result.willing = append(result.willing, v)
			if !v.asked && v.position.Compare(self.position) <= 0 {
				result.support++
			}
		case v.asked && env.Broker(v.node).Alive:
			result.outstanding = true
			if v.node == c.assigned.Leader && noHandover {
				result.leaderOutstanding = true
			}
		}
	}
	return result
}

// campaignDelay returns how long this member waits once a majority is willing.
func (c *Core) campaignDelay(now time.Duration, result pollResult, self voter) time.Duration {
	if now < c.election.lateUntil { // two members with slow disks would otherwise depose each other forever
		return betterWait + 2*tieWait
	}
	best := c.bestCandidate(result.willing)
	if best.position != self.position || best.isFit() != self.isFit() {
		return betterWait
	}
	var wait time.Duration
	switch {
	case result.needsMissingBallot():
		wait = restartWait
	case result.outstanding:
		wait = ballotWait
	}
	jitter := time.Duration(c.hash(self.node)) % tieWait // so that the others do not go at once
	if best.node != self.node {
		// The best member waits for the same ballot, so its head start begins only after that wait.
		return c.election.awaited.length + tieWait + jitter
	}
	successor := c.election.successor
	if result.outstanding && successor != "" && successor != self.node {
		wait = max(wait, tieWait+jitter)
	}
	return wait
}

// bestCandidate chooses among a willing majority.
func (c *Core) bestCandidate(willing []voter) voter {
	majority := c.assigned.Replication.Majority()
	candidates := slices.DeleteFunc(slices.Clone(willing), func(v voter) bool {
		votes, trusted := countSupport(willing, v.position)
		if votes < majority {
			return true
		}
		// Unless voters that have not restarted prove a log complete, position counts before fitness. A
		// damaged copy may be unable to lead.
		outdone := slices.ContainsFunc(willing, func(x voter) bool { return c.mayHoldMore(x.position, v.position) && !x.Damaged })
		return trusted < majority && outdone
	})
	return slices.MinFunc(candidates, func(x, y voter) int {
		return cmp.Or(
			trueFirst(x.isFit(), y.isFit()),
			y.position.Compare(x.position),
			trueFirst(x.node == c.election.successor, y.node == c.election.successor),
			trueFirst(x.node == c.assigned.Leader, y.node == c.assigned.Leader),
			cmp.Compare(c.hash(x.node), c.hash(y.node)),
		)
	})
}

// mayHoldMore reports whether a log that ends at x may hold records that one ending at y lacks.
//
// The opening batch of the current generation does not count, because it has none. Otherwise a leader
// whose disk is too slow to replicate that batch would have the longest log, and win every election.
// Positions identify only that one batch, so any other batch without records still counts.
func (c *Core) mayHoldMore(x, y brokerapi.Position) bool {
	elected := c.assigned.Replication.Elected
	opening := brokerapi.Position{Generation: c.assigned.Generation, Length: elected.Length + 1}
	// Only within one generation does a longer log contain a shorter one. A log that ends in a later
	// generation may have diverged before elected.
	hasElected := y.Generation == elected.Generation && y.Length >= elected.Length
	if x == opening && hasElected {
		return false
	}
	return x.Compare(y) > 0
}

func (v voter) isFit() bool { return !v.Unfit && !v.Damaged }

// countSupport counts the voters that would accept a log that ends at position, and those among them
// that have not restarted.
func countSupport(voters []voter, position brokerapi.Position) (votes, trusted int) {
	for _, v := range voters {
		if v.position.Compare(position) > 0 {
			continue
		}
		votes++
		if !v.Restarted {
			trusted++
		}
	}
	return votes, trusted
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
