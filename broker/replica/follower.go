// SPDX-License-Identifier: Apache-2.0

package replica

import "margay.dev/internal/brokerapi"

// following is a follower's state within one round of one leader. A round begins with a probe.
type following struct {
	session    Session
	generation uint64
	round      uint32
	next       uint64 // sequence of the next batch expected
	received   uint64 // bytes of batches written in this round
	mark       uint64 // the leader's committed length
	start      uint64 // the leader's oldest batch at that mark
	lazy       bool   // see [appendRequest]
	flushTo    uint64
	unacked    bool // an append has arrived since the last ack
}

func (f *following) active() bool { return f.generation != 0 }

// Following returns the session of the leader that the replica follows, or the zero Session.
func (c *Core) Following() Session {
	if c.following.generation <= c.granted.released { // that leader has stopped
		return Session{}
	}
	return c.following.session
}

func (c *Core) respond(env Env, m *Message) {
	f := &c.following
	m.Shard = c.cfg.Shard
	m.Generation = f.generation
	m.Round = f.round
	env.Send(f.session, m)
}

// follow handles a probe. The replica need not have seen the election: only an elected leader probes.
func (c *Core) follow(env Env, from Session, m *Message) {
	set := c.assigned.Replication
	ownLost := c.lost != "" || !set.Holds(c.cfg.Node) // its confirmations would count, but it will not vote
	leaderLost := !set.Counts(from.Peer)              // that log may lack committed batches
	if ownLost || leaderLost {
		env.Send(from, m.Refusal(NotMember, 0))
		return
	}
	c.fence(env, m.Generation)
	if m.Generation < c.generation || c.Leading() { // its vote may have elected another leader
		env.Send(from, m.Refusal(Superseded, c.generation))
		return
	}
	if !c.mayFollow(m.Generation) {
		env.Send(from, m.Refusal(DiskError, c.generation))
		return
	}
	if m.Generation > max(c.following.generation, c.granted.generation) { // not just another round
		env.Observe(Event{Kind: BecameFollower, Generation: m.Generation, Peer: from.Peer})
	}
	c.unfollow(env, Superseded)
	c.election.resigned = 0 // the probe shows that the leader works
	c.election.askAt = 0
	c.following = following{session: from, generation: m.Generation, round: m.Round}
	c.reportPosition(env)
}

// unfollow ends the current round and stops renewing its leader's lease.
func (c *Core) unfollow(env Env, reason Reason) {
	f := &c.following
	if !f.active() {
		return
	}
	// The refusal goes out first. A ping received after LastPing is read is then answered after the
	// refusal, and does not count for this shard.
	c.respond(env, refusal{reason: reason, seen: c.generation}.message())
	c.granted.generation = max(c.granted.generation, f.generation)
	c.granted.until = max(c.granted.until, env.LastPing(f.session)+LeaseDuration)
	*f = following{}
}

func (c *Core) reportPosition(env Env) {
	position, err := c.stablePosition(env)
	if err != nil {
		c.unfollow(env, DiskError)
	}
	if c.following.active() { // not if the log holds a later generation than the leader's
		c.following.next = position.Length
		c.respond(env, &Message{Kind: Report, Position: position})
	}
}

func (c *Core) receiveRequest(env Env, from Session, m *Message) {
	f := &c.following
	if !f.active() || from != f.session || m.Generation != f.generation || m.Round != f.round {
		return // its round ended with a refusal
	}
	switch m.Kind {
	case Truncate:
		c.truncateTail(env, m.truncateRequest())
	case Rebuild:
		c.rebuild(env, m.rebuildRequest())
	default:
		c.appendBatches(env, m.appendRequest(), m.Bytes())
	}
}

// appendBatches writes an append whose batches have size bytes. [Core.confirm] flushes it.
func (c *Core) appendBatches(env Env, a appendRequest, size int) {
	f := &c.following
	if a.follows() != f.next { // the logs are known to agree only up to next
		c.unfollow(env, Gap)
		return
	}
	if len(a.batches) > 0 {
		if err := env.Append(a.batches); err != nil {
			c.unfollow(env, DiskError)
			return
		}
	}
	f.next = a.end()
	f.received += uint64(size)
	f.mark = a.mark
	f.start = a.start
	f.lazy = a.lazy
	f.flushTo = a.flushTo
	f.unacked = true
}

// confirm flushes and acknowledges everything appended since the last call: a follower's group commit.
// [Core.Advance] calls it. Its caller has usually flushed by then, together with other replicas.
func (c *Core) confirm(env Env) {
	f := &c.following
	if !f.unacked {
		return
	}
	f.unacked = false
	if !f.lazy || env.State().Flushed < f.flushTo {
		if err := env.Flush(); err != nil {
			c.unfollow(env, DiskError)
			return
		}
	}
	// Only the flushed length counts towards a commit: a power cut may take the rest.
	log := env.State()
	flushed := brokerapi.Position{Generation: log.End.Generation, Length: log.Flushed}
	if log.Flushed <= log.Start {
		flushed = brokerapi.Position{} // the first checkpoint is incomplete
	}
	c.respond(env, &Message{Kind: Ack, Position: flushed, Written: log.End.Length, Received: f.received})
	c.mark = max(c.mark, min(f.mark, flushed.Length))
	// A new leader's mark may lag. With its opening batch, the log also holds all earlier commits.
	if flushed.Generation == f.generation && flushed.Length >= f.mark {
		c.caughtUp = true
	}
	// Compaction relocates live records before it moves the start. Old segments may go only once
	// this copy has those records too.
	if f.start > log.Start && flushed.Length >= f.mark {
		env.DropBefore(f.start)
	}
}
