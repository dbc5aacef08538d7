// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"time"

	"margay.dev/wire/control"
)

// DefaultWindow is the default for [Config.Window].
const DefaultWindow = 4 << 20

const (
	minBackoff = 5 * time.Millisecond // after a refusal, or while the session's queue is full
	maxBackoff = time.Second
	maxLag     = 2 * time.Second // a follower that is further behind is reported as lagging

	// A follower that catches up earns creditPerByte for each byte that the leader appends, and may
	// receive that much beyond the copy rate. With two, it outruns retention at any copy rate, and it
	// catches up before the leader has appended the backlog's size again. That bounds its disk use,
	// because it deletes no segment until then.
	creditPerByte = 2
	maxCredit     = 64 << 20 // bounds the burst after a stall
)

// leader is a replica's state while it leads.
type leader struct {
	opened    uint64 // length of the log with the opening batch; zero if not leading
	followers []follower
	log       LogState // at the last call of Advance
	written   uint64   // length written on a majority
	adoptAt   uint64   // length of the log when the replica set last changed
	adopted   bool     // a majority of the current set has flushed that length

	// Of an elected leader.
	adopting control.Assignment // what that majority must also have stored
	wasAlone bool               // the set last adopted in this generation was the leader alone
	resignAt time.Duration      // unless it reaches a majority again
}

type phase uint8

const (
	idle      phase = iota // a probe is due at retryAt
	probing                // waiting for a report
	streaming              // the logs agree up to next
)

// follower is the leader's view of one other member, or of the learner.
type follower struct {
	node      string
	session   Session
	round     uint32
	phase     phase
	confirmed uint64 // flushed length that it acknowledged in this generation
	written   uint64 // length that it acknowledged in this round, flushed or not
	lost      string // evidence that it lost data

	announcedSet bool // the current assignment was sent in this round
	hasSet       bool // it has stored the assignment that the leader is adopting
	unfit        bool // when it last confirmed an assignment
	refusing     bool // its latest response to a probe was a refusal

	next           uint64 // sequence of the next batch to send
	sent, received uint64 // bytes in this round
	start          uint64 // log start last sent
	flushTo        uint64 // last sent
	announced      bool   // the current start and flushTo were sent in this round

	credit     int64 // bytes that may be sent beyond the copy rate
	pacedUntil time.Duration

	retryAt, backoff time.Duration

	inSync   bool
	target   uint64 // the leader's length at targetAt
	targetAt time.Duration
}

// retry ends the round and schedules the next probe.
func (f *follower) retry(now time.Duration) {
	f.backoff = min(max(2*f.backoff, minBackoff), maxBackoff)
	f.phase, f.inSync, f.retryAt = idle, false, now+f.backoff
}

// Leading reports whether the replica is the leader of its generation.
func (c *Core) Leading() bool { return c.leader.opened != 0 }

// Established reports whether the replica leads and its opening batch is committed.
func (c *Core) Established() bool { return c.Leading() && c.mark >= c.leader.opened }

func (c *Core) takeLead(now time.Duration, env Env) {
	a := &c.assigned
	c.attempted = a.Generation
	if a.Replication.LeaderStart != c.cfg.StartID {
		c.resigned = "the broker restarted after it was elected"
		observe(env, Event{Kind: LostCampaign, Generation: a.Generation, Reason: c.resigned})
		return
	}
	position, err := c.stablePosition(env)
	switch {
	case err != nil:
	case position.Compare(a.Replication.Elected) < 0:
		c.Lose(env, fmt.Sprintf("the log has %d batches but had %d when it was elected", position.Length, a.Replication.Elected.Length))
		return
	case position.Generation >= a.Generation:
		err = fmt.Errorf("the log already holds generation %d", position.Generation)
	default:
		err = env.StartLeading(a.Generation)
	}
	if err != nil {
		c.resigned, c.voteAfter = err.Error(), max(c.voteAfter, now+retryDelay)
		observe(env, Event{Kind: LostCampaign, Generation: a.Generation, Reason: c.resigned})
		return
	}
	end := env.State().End.Length
	c.leader = leader{opened: end, adoptAt: end}
	c.updateFollowers()
	observe(env, Event{Kind: BecameLeader, Generation: a.Generation})
}

// stepDown stops serving, then releases the followers from their leases so that they can vote at once.
func (c *Core) stepDown(env Env) {
	if !c.Leading() {
		return
	}
	env.StopLeading()
	c.granted.released = max(c.granted.released, c.generation)
	for i := range c.leader.followers {
		c.release(env, &c.leader.followers[i])
	}
	c.leader = leader{}
}

func (c *Core) request(env Env, f *follower, m *Message) bool {
	m.Shard, m.Generation, m.Round = c.cfg.Shard, c.generation, f.round
	return f.session != Session{} && env.Send(f.session, m)
}

func (c *Core) receiveResponse(now time.Duration, env Env, from Session, m *Message) {
	if m.Kind == Refuse {
		c.fence(env, m.Position.Generation)
	}
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		switch {
		case from != f.session || m.Generation != c.generation || m.Round != f.round:
		case m.Kind == Refuse:
			f.refusing = f.refusing || f.phase == probing
			f.retry(now)
		case m.Kind == Report && f.phase == probing:
			if f.refusing = false; !c.reconcile(now, env, f, m.Position) {
				f.retry(now)
			}
		case m.Kind == Ack && f.phase == streaming:
			f.confirmed, f.received = max(f.confirmed, min(m.Position.Length, f.next)), m.Received
			f.written, f.backoff = max(f.confirmed, min(m.Written, f.next)), 0
		}
	}
}

// reconcile compares a follower's position with the log. It starts streaming if the follower holds a
// prefix of the log, and otherwise asks it to truncate and report again.
func (c *Core) reconcile(now time.Duration, env Env, f *follower, theirs control.Position) bool {
	if theirs.Length < f.confirmed {
		f.lost = fmt.Sprintf("it has %d batches but had confirmed %d as flushed", theirs.Length, f.confirmed)
		f.confirmed, f.written = 0, 0
		return false
	}
	log := env.State()
	length, err := prefixWithin(env, theirs)
	ours := control.Position{Length: length}
	if err == nil && length > log.Start {
		ours.Generation, err = env.GenerationAt(length - 1)
	}
	switch {
	case err != nil:
		return false
	case ours == theirs && length >= log.Start:
		f.next = length
	case length > log.Start:
		return c.requestDiscard(env, f, Message{Kind: Truncate, Position: ours})
	default:
		f.next, f.confirmed = log.Start, 0
		m := Message{Kind: Rebuild, Start: log.Start}
		if archive, ok := env.(Archive); ok {
			m.Position = archive.GenerationEnd(theirs.Generation)
		}
		if !c.requestDiscard(env, f, m) {
			return false
		}
	}
	f.phase, f.sent, f.received, f.announced = streaming, 0, 0, false
	f.written, f.target, f.targetAt = 0, log.End.Length, now
	return true
}

// replicate advances the committed length and serves each follower.
func (c *Core) replicate(now time.Duration, env Env) (wake time.Duration) {
	log := env.State()
	flushed := c.onMajority(log.Flushed, func(f *follower) uint64 { return f.confirmed })
	// A batch of an earlier generation can still be replaced even if a majority holds it. It is safe
	// only once that majority also holds the opening batch (figure 8 of the Raft paper).
	if flushed >= c.leader.opened {
		c.mark, c.caughtUp = max(c.mark, flushed), true
		c.leader.written = max(c.leader.written, c.onMajority(log.End.Length, func(f *follower) uint64 { return f.written }))
	}
	earned := creditPerByte * (log.Appended - c.leader.log.Appended)
	if c.leader.log = log; !c.elects() {
		c.leader.adopted = flushed >= c.leader.adoptAt
	} else if !c.leader.adopted {
		c.checkAdoption(log.Flushed)
	}
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		if f.credit = min(f.credit+earned, maxCredit); f.inSync {
			f.credit = 0
		}
		wake = earliest(wake, c.serveFollower(now, env, f, log))
	}
	return wake
}

func (c *Core) serveFollower(now time.Duration, env Env, f *follower, log LogState) time.Duration {
	if session := env.Outbound(f.node); session != f.session {
		f.session, f.phase, f.inSync, f.retryAt, f.credit = session, idle, false, 0, 0
	}
	switch {
	case f.lost != "" || f.session == Session{} || f.phase == probing:
		return 0
	case f.phase == streaming:
		if !c.announce(env, f) {
			return now + minBackoff
		}
		return c.ship(now, env, f, log)
	case now >= f.retryAt:
		f.round, f.announcedSet = f.round+1, false
		if c.announce(env, f) && c.request(env, f, &Message{Kind: Probe}) {
			f.phase = probing
			return 0
		}
		f.retry(now)
	}
	return f.retryAt
}

// ship sends written batches until the follower's window is full. It never sends a batch before the
// local write: if that write failed, the sequence would be reused for different bytes.
func (c *Core) ship(now time.Duration, env Env, f *follower, log LogState) time.Duration {
	f.checkLag(now, log.End.Length)
	var flushTo uint64
	if log.Lazy {
		flushTo = log.Flushed // followers flush whenever the leader has
	}
	if f.flushTo != flushTo || c.Established() && f.start != log.Start {
		f.announced = false
	}
	for f.sent-f.received < uint64(c.cfg.Window) && (f.next < log.End.Length || !f.announced) {
		paced := !f.inSync && f.credit <= 0 && c.commitsWithout(f)
		if paced && now < f.pacedUntil {
			return f.pacedUntil
		}
		if gate, ok := env.(Gate); ok && f.next < log.End.Length && !gate.MaySend(f.session) {
			break
		}
		m := Message{Kind: Append, Position: control.Position{Length: f.next}, Mark: c.mark, Lazy: log.Lazy, FlushTo: flushTo}
		if c.Established() { // until then the mark may not cover the batch that moved the start
			m.Start = log.Start
		}
		var err error
		if log.Start <= f.next && f.next < log.End.Length {
			skipGap(env, &m)
			m.Batches, err = env.Read(m.Position.Length)
		}
		if err != nil || f.next < log.Start {
			f.retry(now)
			return f.retryAt
		}
		if !c.request(env, f, &m) {
			return now + minBackoff
		}
		f.next = m.Position.Length + uint64(len(m.Batches))
		f.sent += uint64(m.Bytes())
		f.start, f.flushTo, f.announced = m.Start, flushTo, true
		if paced {
			f.pacedUntil = env.Pace(m.Bytes())
		} else if f.credit > 0 {
			f.credit -= int64(m.Bytes())
		}
	}
	if f.inSync && f.written < f.target {
		return f.targetAt + maxLag
	}
	return 0
}

// checkLag decides whether the follower is in sync: whether it reaches the leader's length within
// maxLag, time after time.
func (f *follower) checkLag(now time.Duration, end uint64) {
	late := now >= f.targetAt+maxLag
	if f.written >= f.target {
		f.inSync, f.target, f.targetAt = f.inSync || !late || f.written >= end, end, now
	} else if late {
		f.inSync = false
	}
}
