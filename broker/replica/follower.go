// SPDX-License-Identifier: Apache-2.0

package replica

import "margay.dev/wire/control"

// following is a follower's state within one round of one leader.
type following struct {
	session    Session
	generation uint64
	round      uint32
	next       uint64 // sequence of the next batch expected
	received   uint64 // bytes of batches written in this round
	mark       uint64 // the leader's committed length
	start      uint64 // the leader's oldest batch at that mark
	lazy       bool   // see [Message]
	flushTo    uint64
	unacked    bool
}

func (f *following) active() bool { return f.generation != 0 }

// Following returns the session of the leader that the replica follows, or the zero Session.
func (c *Core) Following() Session {
	if c.following.generation <= c.granted.released {
		return Session{}
	}
	return c.following.session
}

func (c *Core) respond(env Env, m *Message) {
	f := &c.following
	m.Shard, m.Generation, m.Round = c.cfg.Shard, f.generation, f.round
	env.Send(f.session, m)
}

// follow handles a probe. The replica need not have seen the election: only an elected leader probes.
func (c *Core) follow(env Env, from Session, m *Message) {
	if set := c.assigned.Replication; c.lost != "" || !set.Counts(from.Peer) || !set.Holds(c.cfg.Node) {
		env.Send(from, m.Refusal(NotMember, 0))
		return
	}
	c.fence(env, m.Generation)
	if m.Generation < c.generation || c.Leading() {
		env.Send(from, m.Refusal(Superseded, c.generation))
		return
	}
	if c.elects() && (c.unsaved || c.assigned.Generation != m.Generation) { // it must store the assignment first
		env.Send(from, m.Refusal(DiskError, c.generation))
		return
	}
	if m.Generation > max(c.following.generation, c.granted.generation) { // not just another round
		observe(env, Event{Kind: BecameFollower, Generation: m.Generation, Peer: from.Peer})
	}
	c.unfollow(env, Superseded)
	c.election.resigned, c.election.askAt = 0, 0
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
	c.respond(env, &Message{Kind: Refuse, Reason: reason, Position: control.Position{Generation: c.generation}})
	c.granted.generation = max(c.granted.generation, f.generation)
	c.granted.until = max(c.granted.until, env.LastPing(f.session)+LeaseDuration)
	*f = following{}
}

func (c *Core) reportPosition(env Env) {
	position, err := c.stablePosition(env)
	if err != nil {
		c.unfollow(env, DiskError)
	}
	if c.following.active() {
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
		agreed, err := prefixWithin(env, m.Position)
		if err != nil {
			c.unfollow(env, DiskError)
		} else if c.discard(env, m, agreed, agreed) {
			c.reportPosition(env)
		}
	case Rebuild:
		c.rebuild(env, m)
	default:
		c.appendBatches(env, m)
	}
}

func (c *Core) appendBatches(env Env, m *Message) {
	f := &c.following
	if m.follows() != f.next {
		c.unfollow(env, Gap)
		return
	}
	if len(m.Batches) > 0 {
		if err := env.Append(m.Batches); err != nil {
			c.unfollow(env, DiskError)
			return
		}
	}
	f.next = m.Position.Length + uint64(len(m.Batches))
	f.received += uint64(m.Bytes())
	f.mark, f.start, f.unacked = m.Mark, m.Start, true
	f.lazy, f.flushTo = m.Lazy, m.FlushTo
}

// confirm flushes and acknowledges everything appended since the last call: a follower's group commit.
func (c *Core) confirm(env Env) {
	f := &c.following
	if !f.unacked {
		return
	}
	f.unacked = false
	if (!f.lazy || env.State().Flushed < f.flushTo) && env.Flush() != nil {
		c.unfollow(env, DiskError)
		return
	}
	log := env.State()
	flushed := control.Position{Generation: log.End.Generation, Length: log.Flushed}
	if log.Flushed <= log.Start {
		flushed = control.Position{} // the first checkpoint is incomplete
	}
	c.respond(env, &Message{Kind: Ack, Position: flushed, Written: log.End.Length, Received: f.received})
	c.mark = max(c.mark, min(f.mark, flushed.Length))
	c.caughtUp = c.caughtUp || flushed.Generation == f.generation && flushed.Length >= f.mark
	// Compaction relocates live records before it moves the start. Old segments may go only once
	// this copy has those records too.
	if f.start > log.Start && flushed.Length >= f.mark {
		env.DropBefore(f.start)
	}
}
