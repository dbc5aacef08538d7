// SPDX-License-Identifier: Apache-2.0

// Package replica implements the replication protocol of one shard on one broker. It is
// deterministic: it has no goroutine or clock, and reaches the disk and the network only through [Env].
//
// A generation (leader epoch) runs as follows. election.go gives steps 1 and 2 in detail, and role.go
// the roles that a replica takes.
//
//  1. A member without a live leader polls the others. If a majority is willing, the best of them asks
//     for votes in a generation above all of their promises.
//  2. A voter stops confirming older generations, waits for the lease it granted to expire, and
//     flushes its log. It stores a promise and votes if the candidate's assignment and position are at
//     least its own. With a majority, the candidate stores and sends the generation's assignment.
//  3. The leader appends an opening batch and probes its followers. Each follower truncates its log
//     to the last batch on which the two agree.
//  4. The leader ships the batches it has written. Followers confirm what they have flushed.
//  5. A batch commits when the leader and enough followers to form a majority have flushed both
//     that batch and the opening batch.
//
// Safety rests on three invariants. One process at most leads a generation, and only once, so two
// batches with the same sequence and generation are identical, as is everything before them. A vote
// covers everything that the voter confirmed. A voter confirms nothing for an older generation.
//
// The leader changes the replica set as the control plane proposes, by one member at a time. It counts
// majorities in the new set at once. It has adopted the set when such a majority has stored the
// assignment and flushed all that the log held at the change, and only then changes the members again.
// A learner follows like a member but is in no majority.
//
// Logs with weaker durability run the same protocol. They only acknowledge batches earlier than
// [Core.Mark], which is what a failover can lose.
//
// This package is not an API: it changes freely between releases.
package replica

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// retryDelay is the pause after a disk error before a replica tries to vote.
const retryDelay = 500 * time.Millisecond

// Config identifies a replica.
type Config struct {
	Shard    control.ShardRef
	Node     string
	StartID  string        // start id of this process
	Started  time.Duration // when this process started, on the lease clock
	Promised uint64        // the last generation passed to [Storage.Promise]
	Window   int           // bytes in flight to one follower; default [DefaultWindow]

	Disk   string // id of the data directory
	Record Record // the last passed to [Storage.Store]
	Empty  bool   // the log is in memory, and starts without the batches of any earlier replica
	// Unregistered means that the catalog does not list this process yet. A copy that it assigns to this
	// broker then belongs to an earlier process.
	Unregistered bool
}

// Core is the protocol state of one replica. It is not safe for concurrent use. Call [Core.Assign]
// first, and [Core.Advance] after each group of calls, after a write or flush of the leader's log,
// and after a change of an outbound session.
type Core struct {
	cfg        Config
	assigned   brokerapi.Assignment
	generation uint64 // highest generation seen; older ones are refused
	mark       uint64 // length known to be committed
	caughtUp   bool   // see [Core.CaughtUp]
	lost       string // why this copy no longer counts; empty if it does
	diverged   bool   // the copy holds committed batches that a leader lacks

	vote      brokerapi.Vote // reported while its generation is current and has no known leader
	voteAfter time.Duration  // no vote before this time
	granted   grant          // last lease that this replica granted

	attempted uint64 // highest generation that this process has tried to lead
	leader    leader
	following following

	record   Record
	unsaved  bool          // record has yet to be stored
	saveAt   time.Duration // time of the next attempt to store it
	election election
}

// New returns the core of a replica.
func New(cfg Config) *Core {
	if cfg.Window <= 0 {
		cfg.Window = DefaultWindow
	}
	c := &Core{cfg: cfg, generation: cfg.Promised}
	c.restore(cfg.Record)
	return c
}

// Clone returns an independent copy, for exploring the protocol's states.
func (c *Core) Clone() *Core {
	d := *c
	d.leader.followers = slices.Clone(c.leader.followers)
	d.election.voters = slices.Clone(c.election.voters)
	return &d
}

// Receive handles a message for this shard.
func (c *Core) Receive(now time.Duration, env Env, from Session, m *Message) {
	switch m.Kind {
	case Report, Ack, Refuse:
		c.receiveResponse(now, env, from, m)
	case Probe:
		c.follow(env, from, m)
	case Truncate, Rebuild, Append:
		c.receiveRequest(env, from, m)
	case Release:
		c.granted.released = max(c.granted.released, m.Generation) // ends the lease early
		if m.Election != nil && m.Generation == c.assigned.Generation {
			c.election.successor = m.Election.Successor
		}
	case Resign:
		if from.Peer == c.assigned.Leader && m.Generation == c.assigned.Generation {
			c.election.resigned = m.Generation // the lease stands: a blocked leader may resume
		}
	case Poll, Vote, Ballot, Announce, Stored:
		if m.Election == nil {
			return
		}
		// The sender's assignment may end this replica's role or exclude its copy.
		c.learn(env, m.Election.Assignment)
		c.receiveElection(now, env, from, m)
	default:
	}
}

// Ship is the part of [Core.Advance] that sends and commits a leader's batches. It never ends the
// leadership or changes the replica set, so the leader may call it in the middle of its own work. It
// returns the time at which Advance must be called, or zero.
func (c *Core) Ship(now time.Duration, env Env) time.Duration {
	if !c.Leading() {
		return 0
	}
	wake := c.replicate(now, env)
	if c.setChangeDue() {
		return now
	}
	if c.unsaved {
		wake = earliest(wake, max(c.saveAt, now))
	}
	return earliest(wake, c.leader.resignAt)
}

// stablePosition flushes the log and returns its end. It first removes an incomplete checkpoint,
// which cannot be flushed and after which a new leader could not append.
func (c *Core) stablePosition(env Env) (brokerapi.Position, error) {
	if err := env.Flush(); err != nil {
		return brokerapi.Position{}, err
	}
	if log := env.State(); log.Flushed < log.End.Length {
		if err := truncate(env, log.Flushed); err != nil {
			return brokerapi.Position{}, err
		}
	}
	end := env.State().End
	c.fence(env, end.Generation) // holding a batch of a generation is as binding as a promise
	return end, nil
}

// noteVote sets the vote that heartbeats report.
func (c *Core) noteVote(position brokerapi.Position) {
	c.vote = brokerapi.Vote{Shard: c.cfg.Shard, Generation: c.assigned.Generation, Position: position, Restarted: !c.caughtUp}
}

// Mark returns the length of the log that is known to be flushed on a majority.
func (c *Core) Mark() uint64 { return c.mark }

// CaughtUp reports whether the log has held every committed batch at some time since this process
// started or last erased it. Until then, it may lack batches that it once confirmed.
func (c *Core) CaughtUp() bool { return c.caughtUp }

// Generation returns the highest generation that the replica has seen.
func (c *Core) Generation() uint64 { return c.generation }

// Lost returns why the copy no longer counts, or "" if it does.
func (c *Core) Lost() string { return c.lost }

// Report adds the replica's vote, losses and lagging followers to a heartbeat.
func (c *Core) Report(hb *brokerapi.Heartbeat) {
	switch set := c.assigned.Replication; {
	case c.lost != "":
		if set.Holds(c.cfg.Node) {
			hb.Losses = append(hb.Losses, brokerapi.Loss{
				Shard: c.cfg.Shard, Node: c.cfg.Node, Copy: set.Copy(c.cfg.Node), Reason: c.lost, Diverged: c.diverged,
			})
		}
	case c.Leading():
		c.reportFollowers(hb)
		c.reportProgress(hb)
	case c.vote != brokerapi.Vote{} && c.vote.Generation == c.assigned.Generation && c.counts():
		hb.Votes = append(hb.Votes, c.vote) // it has no leader, and a forced promotion compares the positions
	}
}

// earliest returns the earlier of two times, where zero means never.
func earliest(a, b time.Duration) time.Duration {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
