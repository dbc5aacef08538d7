// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"time"

	"margay.dev/internal/brokerapi"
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
	// because it deletes no segment until then. [catchUp] keeps that rate on a congested path.
	creditPerByte = 2
	maxCredit     = 64 << 20 // bounds the burst after a stall
)

// leader is a replica's state while it leads.
type leader struct {
	opened    uint64 // length of the log with the opening batch; zero if not leading
	followers []follower
	log       LogState // state of the log at the last call of Advance or Ship
	written   uint64   // length written on a majority
	adoptAt   uint64   // length of the log when the replica set last changed
	adopted   bool     // a majority of the current set has flushed that length

	adopting brokerapi.Assignment // assignment that the majority must also have stored
	wasAlone bool                 // the set last adopted in this generation was the leader alone
	resignAt time.Duration        // when the leader resigns unless it reaches a majority; zero if it does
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
	round     uint32 // counts the probes; unrelated to a shard's round of requests
	phase     phase
	confirmed uint64 // flushed length that it acknowledged in this generation
	written   uint64 // length that it acknowledged in this round, flushed or not
	lost      string // evidence that it lost data

	announcedSet bool // the current assignment was sent in this round
	hasSet       bool // it has stored the assignment that the leader is adopting
	unfit        bool // it was unfit to lead when it last confirmed an assignment
	refusing     bool // its latest response to a probe was a refusal

	next           uint64 // sequence of the next batch to send
	sent, received uint64 // bytes in this round
	start          uint64 // log start last sent
	flushTo        uint64 // flushed length last sent
	announced      bool   // the current start and flushTo were sent in this round

	credit     int64         // bytes that may be sent beyond the copy rate
	pacedUntil time.Duration // when the copy rate allows the next append

	catchUp catchUp

	retryAt, backoff time.Duration

	inSync   bool   // see [follower.checkLag]
	target   uint64 // the leader's length at targetAt
	targetAt time.Duration
}

// retry ends the round and schedules the next probe.
func (f *follower) retry(now time.Duration) {
	f.backoff = min(max(2*f.backoff, minBackoff), maxBackoff)
	f.phase = idle
	f.inSync = false
	f.retryAt = now + f.backoff
}

// lead does a leader's work, and returns the time at which it must be called again.
func (c *Core) lead(now time.Duration, env Env) time.Duration {
	c.excludeLost(env)
	for c.Leading() {
		wake := c.replicate(now, env)
		changed := c.changeSet(env)
		if !changed { // otherwise there is a new assignment to announce
			return earliest(wake, c.resignIfCutOff(now, env))
		}
	}
	return 0
}

// replicate advances the committed length and serves each follower.
func (c *Core) replicate(now time.Duration, env Env) (wake time.Duration) {
	l := &c.leader
	log := env.State()
	flushed := c.onMajority(log.Flushed, func(f *follower) uint64 { return f.confirmed })
	// A batch of an earlier generation can still be replaced even if a majority holds it. It is safe
	// only once that majority also holds the opening batch (figure 8 of the Raft paper).
	if flushed >= l.opened {
		c.mark = max(c.mark, flushed)
		c.caughtUp = true
		written := c.onMajority(log.End.Length, func(f *follower) uint64 { return f.written })
		l.written = max(l.written, written)
	}
	appended := log.Appended - l.log.Appended
	earned := creditPerByte * appended
	l.log = log
	c.checkAdoption()
	for i := range l.followers {
		f := &l.followers[i]
		f.credit = min(f.credit+earned, maxCredit)
		if f.inSync { // it is not paced, and must not save up for a burst
			f.credit = 0
		}
		f.catchUp.earn(appended)
		wake = earliest(wake, c.serveFollower(now, env, f, log))
	}
	return wake
}

// serveFollower does the work of a follower's phase. A round runs from a probe to a refusal or to the
// end of the session.
func (c *Core) serveFollower(now time.Duration, env Env, f *follower, log LogState) time.Duration {
	if session := env.Outbound(f.node); session != f.session { // messages may have been lost
		f.session = session
		f.phase = idle
		f.inSync = false
		f.retryAt = 0
		f.credit = 0
	}
	switch {
	case f.lost != "": // it may return only as a learner, with a new copy
		return 0
	case f.session == Session{} || f.phase == probing:
		return 0
	case f.phase == streaming:
		announced := c.announce(env, f)
		if !announced {
			return now + minBackoff
		}
		return c.ship(now, env, f, log)
	case now < f.retryAt:
		return f.retryAt
	}
	return c.probe(now, env, f)
}

// probe starts a round. The assignment goes first, because the follower must store it.
func (c *Core) probe(now time.Duration, env Env, f *follower) time.Duration {
	f.round++
	f.announcedSet = false
	sent := c.announce(env, f)
	if sent {
		sent = c.request(env, f, &Message{Kind: Probe})
	}
	if !sent {
		f.retry(now)
		return f.retryAt
	}
	f.phase = probing
	return 0
}

// request sends a message in the follower's current round, and reports whether it did.
func (c *Core) request(env Env, f *follower, m *Message) bool {
	if f.session == (Session{}) {
		return false
	}
	m.Shard = c.cfg.Shard
	m.Generation = c.generation
	m.Round = f.round
	return env.Send(f.session, m)
}

func (c *Core) receiveResponse(now time.Duration, env Env, from Session, m *Message) {
	if m.Kind == Refuse { // even in an ended round, it may show that another election has begun
		c.fence(env, m.refusal().seen)
	}
	for i := range c.leader.followers {
		f := &c.leader.followers[i]
		switch {
		case from != f.session:
		case m.Generation != c.generation || m.Round != f.round: // the follower's log may have changed since
		case m.Kind == Refuse:
			if f.phase == probing {
				f.refusing = true
			}
			f.retry(now)
		case m.Kind == Report && f.phase == probing:
			f.refusing = false
			continues := c.reconcile(now, env, f, m.Position)
			if !continues {
				f.retry(now)
			}
		case m.Kind == Ack && f.phase == streaming:
			// Only the batches before next are known to match the leader's.
			f.confirmed = max(f.confirmed, min(m.Position.Length, f.next))
			f.written = max(f.confirmed, min(m.Written, f.next))
			f.received = m.Received
			f.catchUp.acknowledged(now, f.received)
			f.backoff = 0
		}
	}
}

// reconcile compares a follower's position with the log. It starts streaming if the follower holds a
// prefix of the log, and otherwise asks it to truncate and report again. It reports whether the round
// continues.
func (c *Core) reconcile(now time.Duration, env Env, f *follower, theirs brokerapi.Position) bool {
	if theirs.Length < f.confirmed { // its disk has lost flushed batches
		f.lost = fmt.Sprintf("it has %d batches but had confirmed %d as flushed", theirs.Length, f.confirmed)
		f.confirmed = 0
		f.written = 0
		return false
	}
	log := env.State()
	length, err := prefixWithin(env, theirs)
	ours := brokerapi.Position{Length: length}
	if err == nil && length > log.Start {
		ours.Generation, err = env.GenerationAt(length - 1)
	}
	completeSince := c.assigned.Replication.CompleteSince
	switch {
	case err != nil:
		return false
	case ours == theirs && length >= log.Start: // logs that share a batch share all before it
		f.next = length
	case length > log.Start: // they may agree before this length, which the next report shows
		return c.request(env, f, truncateRequest{limit: ours, completeSince: completeSince}.message())
	default: // they share no batch that the leader still has
		f.next = log.Start
		f.confirmed = 0 // otherwise an interrupted rebuild would pass for a loss
		rebuild := rebuildRequest{start: log.Start, generationEnd: env.GenerationEnd(theirs.Generation), completeSince: completeSince}
		sent := c.request(env, f, rebuild.message())
		if !sent {
			return false
		}
	}
	f.beginStreaming(now, log.End.Length)
	return true
}

// beginStreaming resets what the leader counts in each round. end is the length of its log.
func (f *follower) beginStreaming(now time.Duration, end uint64) {
	f.phase = streaming
	f.sent = 0
	f.received = 0
	f.written = 0
	f.catchUp = catchUp{}
	f.announced = false
	f.target = end
	f.targetAt = now
}

// ship sends written batches until the follower's window is full. It never sends a batch before the
// local write: if that write failed, the sequence would be reused for different bytes.
func (c *Core) ship(now time.Duration, env Env, f *follower, log LogState) time.Duration {
	f.checkLag(now, log.End.Length)
	f.catchUp.check(f.inSync, f.next < log.End.Length)
	var flushTo uint64
	if log.Lazy {
		flushTo = log.Flushed // followers flush whenever the leader has
	}
	if f.flushTo != flushTo || (c.Established() && f.start != log.Start) {
		f.announced = false // worth an append without batches
	}
	for f.sent-f.received < uint64(c.cfg.Window) && (f.next < log.End.Length || !f.announced) {
		// A backlog must not starve clients, unless their writes wait for this follower.
		paced := !f.inSync && f.credit <= 0 && c.commitsWithout(f)
		if paced && now < f.pacedUntil {
			f.pacedUntil = min(f.pacedUntil, env.Pace(0)) // earlier only if the copy rate has changed
			if now < f.pacedUntil {
				return f.pacedUntil
			}
		}
		if f.next < log.End.Length {
			granted := env.MaySend(f.session)
			if !granted {
				break
			}
		}
		if f.next < log.Start { // retention has overtaken the follower, so the next round rebuilds it
			f.retry(now)
			return f.retryAt
		}
		read, may := c.readFor(env, f)
		if !may { // an acknowledgement or the owner of the core causes the next attempt
			break
		}
		request, err := c.readAppend(env, read, f.next, log, flushTo)
		if err != nil {
			f.retry(now)
			return f.retryAt
		}
		m := request.message()
		sent := c.request(env, f, m)
		if !sent {
			return now + minBackoff
		}
		size := m.Bytes()
		f.next = request.end()
		f.sent += uint64(size)
		f.catchUp.shipped(now, size, f.sent, f.received)
		f.catchUp.check(f.inSync, f.next < log.End.Length)
		f.start = request.start
		f.flushTo = flushTo
		f.announced = true
		if paced {
			f.pacedUntil = env.Pace(size)
		} else if f.credit > 0 {
			f.credit -= int64(size)
		}
	}
	if f.inSync && f.written < f.target { // to notice if it falls behind
		return f.targetAt + maxLag
	}
	return 0
}

// readAppend returns the append that continues a follower's log at a sequence. At the end of the
// leader's log, it has no batches.
func (c *Core) readAppend(env Env, read readFunc, sequence uint64, log LogState, flushTo uint64) (a appendRequest, err error) {
	a = appendRequest{sequence: sequence, mark: c.mark, lazy: log.Lazy, flushTo: flushTo}
	if c.Established() { // until then the mark may not cover the batch that moved the start
		a.start = log.Start
	}
	if sequence < log.End.Length {
		a.sequence = env.PastGap(sequence)
		a.gap = a.sequence - sequence
		a.batches, err = read(a.sequence)
	}
	return a, err
}

// checkLag decides whether the follower is in sync: whether it reaches the leader's length within
// maxLag, time after time.
func (f *follower) checkLag(now time.Duration, end uint64) {
	late := now >= f.targetAt+maxLag
	if f.written < f.target {
		if late {
			f.inSync = false
		}
		return
	}
	if !late || f.written >= end { // reaching an old target late shows nothing about the present
		f.inSync = true
	}
	f.target = end
	f.targetAt = now
}
