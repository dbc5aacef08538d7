// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// maxUncommitted bounds the bytes of one shard that wait for a majority.
	maxUncommitted = 32 << 20
	// commitTimeout is how long requests wait without any commit before they fail.
	commitTimeout = 5 * time.Second
	// stallCheck is how often a leader with uncommitted batches checks its lease and commitTimeout.
	stallCheck = 250 * time.Millisecond
)

// leadership connects a [Shard] to the [Replica] that leads it, for one generation. The two use each
// other only through it. A write commits in these steps, all on the replica's goroutine:
//
//  1. [leadership.turn] takes a round from the inbox, unless a flush is running.
//  2. [leadership.replicate] appends the round's batches, starts the local flush in the background,
//     and ships the batches. The followers flush concurrently.
//  3. A later turn reports to the core how much a majority has flushed. The core commits that.
//  4. [leadership.mayDeliver] checks the lease, and the shard responds.
//
// Invariants:
//
//   - A batch is shipped only after the local append has succeeded.
//   - The shard serves no client until its opening batch has committed.
//   - Without a lease, no response or record leaves the shard (S6).
type leadership struct {
	shard      *Shard
	replica    *Replica
	generation uint64
	set        atomic.Pointer[leasedSet]
	damagedAt  atomic.Pointer[time.Time] // when a reader first met damage
	deposed    atomic.Bool
	stalled    atomic.Bool  // nothing has committed for commitTimeout
	pending    atomic.Int64 // bytes written and not committed

	// Owned by the replica's goroutine.
	since      time.Time // of the promotion
	serving    bool      // the opening batch is committed
	suspended  bool      // the last turn found no lease
	progress   time.Time // of the last commit, or the last time nothing was pending
	resign     string    // why another replica should take over
	replicated uint64    // length on a majority at the last turn
	flushTo    uint64    // length that must be flushed
	handover   handover
}

// leasedSet is a replica set and the lease that it granted. The lease ends with the set: after two
// changes, an election can do without the members that granted it.
type leasedSet struct {
	*control.Replication
	leaseEnd atomic.Int64 // as last computed, on the lease clock
}

// newLeadership replays a replica's log into a new shard.
func newLeadership(r *Replica, generation uint64) (*leadership, error) {
	h := r.host
	l := &leadership{replica: r, generation: generation, since: h.cfg.Clock()}
	l.setReplicas(r.assigned.Replication)
	l.shard = h.newShard(r.Ref, r.settings, generation, l)
	end := r.log.watch.BeginRecovery()
	err := l.shard.recovered(r.log.disk)
	end()
	if r.log.check(err) != nil {
		return nil, fmt.Errorf("replay log: %s", h.faultText(err))
	}
	l.shard.start()
	return l, nil
}

// open writes and flushes the opening batch. If that succeeds, the shard takes the follower's index.
func (l *leadership) open(index *standby) (err error) {
	s, r := l.shard, l.replica
	s.core.Open(s.Now(), &s.eff)
	if err = r.log.Append(s.eff.Append); err == nil {
		err = r.log.Flush()
	}
	if err != nil {
		return fmt.Errorf("write the new leader's first batch: %s", s.host.faultText(err))
	}
	s.eff.Reset()
	s.keys.warm = index.take(s.host)
	return nil
}

// close sets the error that requests get once the leader has stopped.
func (l *leadership) close(why *code.Error) { l.shard.inbox.close(why) }

// stop closes the shard and returns its key index. Its pending batches stay in the log, for the next
// leader to commit or truncate.
func (l *leadership) stop() standby {
	s := l.shard
	l.close(notLeader(s.Ref))
	l.deposed.Store(true)
	unknown := code.New(code.OutcomeUnknown, "the leader of shard %d stepped down before the request committed", s.Ref.Shard)
	s.core.Step(s.Now(), shard.Lost{Err: unknown}, &s.eff)
	s.respond()
	why := s.inbox.closedBy()
	s.release(why)
	if why.Code == code.ShuttingDown {
		s.keys.saveAtClose()
	}
	return s.keys.toStandby()
}

func (l *leadership) replicaSet() *control.Replication { return l.set.Load().Replication }

func (l *leadership) setReplicas(set *control.Replication) { l.set.Store(&leasedSet{Replication: set}) }

// served returns the shard once it serves clients, and nil before that or if l is nil.
func (l *leadership) served() *Shard {
	if l == nil || !l.serving {
		return nil
	}
	return l.shard
}

// CheckLease returns a retryable error if another broker may have taken over the shard. Call it
// after reading the shard's state and before responding. A shard with one copy needs no lease.
func (s *Shard) CheckLease() *code.Error {
	if s.lead == nil {
		return nil
	}
	return s.lead.checkLease()
}

func (l *leadership) checkLease() *code.Error {
	s := l.shard
	c, set := s.host.cfg.Cluster, l.set.Load()
	now, end := c.cfg.Boot(), time.Duration(set.leaseEnd.Load())
	if now >= end {
		end = c.leaseEnd(s.Ref, l.generation, set.Replication)
		set.leaseEnd.Store(int64(end))
	}
	switch {
	case l.deposed.Load():
		return notLeader(s.Ref)
	case now >= end:
		return l.unavailable("the leader of shard %d cannot reach a majority of its replicas")
	}
	return nil
}

func (l *leadership) unavailable(format string) *code.Error {
	s := l.shard
	return code.New(code.Unavailable, format, s.Ref.Shard).With(code.DetailShard, uint64(s.Ref.Shard)).Retry(100 * time.Millisecond)
}

// admit refuses a client's request that a replicated shard cannot commit at present. l may be nil.
func (l *leadership) admit() *code.Error {
	switch {
	case l == nil || l.deposed.Load(): // the caller reports why the shard closed
		return nil
	case l.stalled.Load():
		return l.unavailable("a majority of the replicas of shard %d is not confirming writes")
	}
	return l.checkLease()
}

// turn commits what a majority has confirmed and then takes new requests. It returns a reason if
// the replica should resign, and the successor if a handover to it is complete.
func (l *leadership) turn(successor string) (resign, handedTo string) {
	l.handover.successor = successor
	s, r := l.shard, l.replica
	if err := s.damage.Load(); err != nil && (l.stalled.Load() || !l.serving && s.host.cfg.Clock().Sub(l.since) >= commitTimeout) {
		return s.host.faultText(err), "" // the followers may need the damaged part
	}
	if !r.core.Established() {
		return "", ""
	}
	now, clock := s.Now(), s.host.cfg.Clock()
	err := l.checkLease()
	if l.suspended = err != nil; l.suspended {
		l.failRequests(now, err)
		return "", ""
	}
	log, replicated := r.log.State(), r.core.Mark()
	if log.Lazy {
		replicated = r.core.Written()
	}
	if replicated != l.replicated || replicated == log.End.Length {
		l.replicated, l.progress = replicated, clock
	}
	s.core.Step(now, shard.Flushed{Length: log.Flushed}, &s.eff)
	s.core.Step(now, shard.Quorum{Length: r.core.Mark(), Written: r.core.Written(), Copies: l.set.Load().Majority()}, &s.eff)
	s.deliver()
	if !l.serving {
		l.serving = true
		s.host.sessions.greet(s)
	}
	l.stalled.Store(clock.Sub(l.progress) >= commitTimeout)
	if l.stalled.Load() {
		l.failRequests(now, l.admit())
	}
	l.handOver(now, clock)
	if l.canStep() {
		_, _ = s.takeRequests() // only the replica closes a leader
	}
	l.startFlush()
	if s.writer.failure != nil {
		return s.host.faultText(s.writer.failure), ""
	}
	if l.resign == "" && l.handover.done {
		return "it transferred leadership to " + successor, successor
	}
	return l.resign, ""
}

// canStep reports whether a leader takes requests from its inbox. Requests that arrive during a
// flush wait for it to end and then share one write: the group commit.
func (l *leadership) canStep() bool {
	return l.serving && !l.suspended && !l.handover.holding && !l.replica.log.flushing.Load() && l.pending.Load() < maxUncommitted
}

// busy reports whether the shard has requests that it can take now.
func (l *leadership) busy() bool { return l.canStep() && l.shard.inbox.more() }

// pause returns how long the leader may go without a turn if nothing arrives.
func (l *leadership) pause() time.Duration {
	d := time.Hour
	if l.canStep() {
		d = l.shard.Pause()
	}
	if !l.suspended && (l.replicated < l.replica.log.State().End.Length || l.handover.successor != "") {
		d = min(d, stallCheck)
	}
	return d
}

// replicate writes the step's batches, ships them, and starts the leader's flush. The followers
// flush concurrently, and a later turn commits.
func (l *leadership) replicate(now int64) {
	s, r := l.shard, l.replica
	if len(s.eff.Append) == 0 && !s.eff.Flush {
		return
	}
	lazy := s.cfg.Fsync != shard.FsyncAlways && !s.cfg.Memory
	var fresh []batch.Batch
	if len(s.eff.Append) > 0 && s.writer.write(now) {
		fresh = s.eff.Append
	}
	l.pending.Add(r.log.leaderWrote(s.eff.Append, lazy))
	if s.eff.Flush || !lazy {
		l.requestFlush()
	} else {
		s.writer.schedule.postpone(s.host.cfg.Clock)
	}
	l.startFlush()
	r.ship(fresh)
	clear(s.eff.Append)
	s.eff.Append = s.eff.Append[:0]
}

// writeFailed makes the leader resign after a disk error.
func (l *leadership) writeFailed(err error) {
	l.resign = l.shard.host.faultText(l.replica.log.check(err))
}

// requestFlush makes the next flush cover everything written so far.
func (l *leadership) requestFlush() { l.flushTo = l.replica.log.State().End.Length }

// startFlush flushes the leader's log in the background if anything waits for that.
func (l *leadership) startFlush() {
	s, r := l.shard, l.replica
	if r.log.flushing.Load() || r.log.State().Flushed >= max(l.flushTo, r.core.MustFlush()) {
		return
	}
	s.writer.schedule.reset()
	r.log.flushInBackground(&s.tasks, r.wake)
}

// mayDeliver checks the lease once more before anything leaves the shard (S6). Without one, responses
// become unknown outcomes, and the other effects wait until the lease returns.
func (l *leadership) mayDeliver() bool {
	s := l.shard
	if err := l.checkLease(); err != nil {
		l.suspended = true
		l.failRequests(s.Now(), err)
		return false
	}
	for _, c := range s.eff.Committed {
		l.pending.Add(-int64(len(c.Batch)))
	}
	l.pending.Store(max(l.pending.Load(), 0)) // the opening batch was not counted
	return true
}

// failRequests ends every client request that waits: with an unknown outcome if the core has seen it,
// and with why if it is still in the inbox.
func (l *leadership) failRequests(now int64, why *code.Error) {
	s := l.shard
	if !l.serving {
		return
	}
	unknown := code.New(code.OutcomeUnknown, "%s", why.Message)
	s.core.Step(now, shard.Stalled{Err: unknown}, &s.eff)
	for i, a := range s.eff.Answers {
		s.eff.Answers[i] = shard.Answer{To: a.To, Err: unknown}
	}
	s.refuseQueued(why, fromClient)
}

// followersFull reports whether so many followers are out of disk space that a record cannot commit.
// If only this broker is, it resigns.
func (l *leadership) followersFull(selfFull bool) bool {
	s := l.shard
	set := l.replicaSet()
	free, full := s.host.cfg.Cluster.followerSpace(set)
	if selfFull && free >= set.Majority() && s.host.cfg.Clock().Sub(l.since) > time.Second {
		l.resign = diskFullReason
	}
	return full > 0 && free+1 < set.Majority()
}
