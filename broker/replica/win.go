// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"time"

	"margay.dev/internal/brokerapi"
)

// This file is steps 4 and 5 of an [election]: the winner stores its assignment, and opens its
// generation. leader.go continues from there.

// unfitTime is how long a replica that failed to take the lead lets others go first.
const unfitTime = 10 * time.Second

// win writes the assignment of the new generation. proven reports that voters which have not restarted
// show that the log holds every committed batch.
func (c *Core) win(now time.Duration, env Env, proven bool) time.Duration {
	won := c.election.campaign
	set := *c.assigned.Replication
	set.LeaderStart = c.cfg.StartID
	set.Elected = won.position
	switch {
	case !proven: // followers must keep the older batches that this log lacks; see discard.go
		set.CompleteSince = won.generation
	case set.CompleteSince == 0: // nothing is known about earlier elections
		set.CompleteSince = c.assigned.Generation
	}
	if err := c.write(env, won.generation, set); err != nil {
		env.Observe(Event{Kind: LostCampaign, Generation: won.generation, Reason: err.Error()})
		c.attempted = won.generation // the assignment may be on disk, but must never be acted on
		return c.failToLead(now)
	}
	c.election.abandon()
	c.election.forgetLeader()
	c.election.wonFrom = won.began
	c.vote = brokerapi.Vote{}
	// Opening replays the log, which may take long. The voters must not start another election meanwhile.
	for _, node := range set.Members {
		if node != c.cfg.Node && set.Counts(node) {
			c.ask(env, env.Outbound(node), &Message{Kind: Announce})
		}
	}
	return c.beginLeading(now, env)
}

// timeWin notes whether the campaign that was just won took longer than its voters wait. The writes of
// a campaign block, so their duration shows only in the next call of [Core.Advance].
func (e *election) timeWin(now time.Duration) {
	if e.wonFrom != 0 && now-e.wonFrom >= campaignTimeout {
		e.lateUntil = now + unfitTime
	}
	e.wonFrom = 0
}

// beginLeading makes a leader-elect the leader. If that fails, it lets the members elect another.
func (c *Core) beginLeading(now time.Duration, env Env) time.Duration {
	if env.Broker(c.cfg.Node).NotReady {
		return now + maxPollPause
	}
	generation := c.assigned.Generation
	c.takeLead(env)
	if c.Leading() {
		// Each leader adopts the set again: its predecessor may have made a change that it never saw.
		c.beginAdoption(env)
		return 0
	}
	// Its broker still pings, so the members would take it for a live leader.
	for _, node := range c.assigned.Replication.Members {
		if session := env.Outbound(node); node != c.cfg.Node && session != (Session{}) {
			env.Send(session, &Message{Kind: Release, Shard: c.cfg.Shard, Generation: generation})
		}
	}
	return c.failToLead(now)
}

// takeLead appends the opening batch of the assignment's generation, unless the log is not the one that
// was elected.
func (c *Core) takeLead(env Env) {
	a := &c.assigned
	c.attempted = a.Generation // even a failed attempt may have written, so there is only one
	position, err := c.stablePosition(env)
	switch {
	case err != nil:
	case position.Compare(a.Replication.Elected) < 0: // the voters relied on the missing batches
		c.Lose(env, fmt.Sprintf("the log has %d batches but had %d when it was elected", position.Length, a.Replication.Elected.Length))
		return
	case position.Generation >= a.Generation: // a generation is led only once
		err = fmt.Errorf("the log already holds generation %d", position.Generation)
	default:
		err = env.StartLeading(a.Generation)
	}
	if err != nil {
		env.Observe(Event{Kind: LostCampaign, Generation: a.Generation, Reason: err.Error()})
		return
	}
	c.leader = leader{opened: env.State().End.Length}
	c.updateFollowers()
	env.Observe(Event{Kind: BecameLeader, Generation: a.Generation})
}

// failToLead ends a campaign that failed for a local reason, which would probably recur.
func (c *Core) failToLead(now time.Duration) time.Duration {
	c.election.abandon()
	c.election.unfitUntil = now + unfitTime
	c.voteAfter = now + retryDelay
	return c.voteAfter
}
