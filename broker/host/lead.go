// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/broker/shard"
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

// lead is the state of a [Shard] that leads a replicated shard for one generation.
type lead struct {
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
	warm       standby   // until the key index is built
	replicated uint64    // length on a majority at the last turn
	flushTo    uint64    // length that must be flushed
	handover   handover
	dropped    time.Time // when a deletion for a full disk last committed
}

// leasedSet is a replica set and the lease that it granted. The lease ends with the set: after two
// changes, an election can do without the members that granted it.
type leasedSet struct {
	*control.Replication
	leaseEnd atomic.Int64 // as last computed, on the lease clock
}

// startLeading replays the log into a new core and writes the opening batch.
func (r *Replica) startLeading(generation uint64) error {
	h := r.host
	s := h.newShard(r.Ref, r.settings, generation, r.assigned.Replication)
	s.wake, s.lead = r.wake, &lead{replica: r, generation: generation, since: h.cfg.Clock()}
	s.damage = &r.log.flaw
	s.lead.set.Store(&leasedSet{Replication: r.assigned.Replication})
	end := h.beginRecovery()
	err := s.recovered(r.log.disk)
	end()
	if r.log.check(err) != nil {
		return fmt.Errorf("replay log: %s", h.faultText(err))
	}
	s.start()
	r.leading.Store(generation)
	s.core.Open(s.Now(), &s.eff)
	if err = r.log.Append(s.eff.Append); err == nil {
		err = r.log.Flush()
	}
	if err != nil {
		r.leading.Store(0)
		return fmt.Errorf("write the new leader's first batch: %s", h.faultText(err))
	}
	s.eff.Reset()
	s.lead.warm, r.leader = r.standby.take(h), s
	h.metrics.promotions.Inc()
	s.opts.Logger.Debug("leading shard", "shard", r.Ref.Shard, "generation", generation)
	return nil
}

// stopLeading closes the leader's Shard. Its pending batches stay in the log, for the next leader to
// commit or truncate.
func (r *Replica) stopLeading() {
	s := r.leader
	s.close(notLeader(r.Ref))
	s.lead.deposed.Store(true)
	r.leader = nil
	r.leading.Store(0)
	unknown := code.New(code.OutcomeUnknown, "the leader of shard %d stepped down before the request committed", r.Ref.Shard)
	s.core.Step(s.Now(), shard.Lost{Err: unknown}, &s.eff)
	s.answer()
	s.release(s.closed)
	if s.closed.Code == code.ShuttingDown {
		s.saveKeysAtClose()
	}
	if r.standby = s.lead.warm; s.cfg.KeepNewest && s.View().Keys != nil {
		r.standby = standby{index: s.View().Keys, next: s.View().Mark}
	}
	if r.standby.next > r.core.Mark() { // with weak acks, the index holds batches that may be truncated
		r.standby = standby{}
	}
	if r.standby.index != nil {
		r.standby.count(r.host)
	}
}

// CheckLease returns a retryable error if another broker may have taken over the shard. Call it
// after reading the shard's state and before responding. A shard with one copy needs no lease.
func (s *Shard) CheckLease() *code.Error {
	l := s.lead
	if l == nil {
		return nil
	}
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
		return s.unavailable("the leader of shard %d cannot reach a majority of its replicas")
	}
	return nil
}

func (s *Shard) unavailable(format string) *code.Error {
	return code.New(code.Unavailable, format, s.Ref.Shard).With(code.DetailShard, uint64(s.Ref.Shard)).Retry(100 * time.Millisecond)
}

// admit refuses a client's request that a replicated shard cannot commit at present.
func (s *Shard) admit() *code.Error {
	switch {
	case s.lead == nil || s.lead.deposed.Load(): // the caller reports why the shard closed
		return nil
	case s.lead.stalled.Load():
		return s.unavailable("a majority of the replicas of shard %d is not confirming writes")
	}
	return s.CheckLease()
}

// leadTurn commits what a majority has confirmed and then takes new requests. It returns a reason if
// the replica should resign.
func (s *Shard) leadTurn() (resign string) {
	l, r := s.lead, s.lead.replica
	if err := s.damage.Load(); err != nil && (l.stalled.Load() || !l.serving && s.host.cfg.Clock().Sub(l.since) >= commitTimeout) {
		return s.host.faultText(err) // the followers may need the damaged part
	}
	if !r.core.Established() {
		return ""
	}
	now, clock := s.Now(), s.host.cfg.Clock()
	err := s.CheckLease()
	if l.suspended = err != nil; l.suspended {
		s.failRequests(now, err)
		return ""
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
		s.failRequests(now, s.admit())
	}
	s.handOver(now, clock)
	if s.canStep() {
		_, _ = s.takeRequests() // only the replica closes a leader
	}
	s.startFlush()
	if s.failure != nil {
		return s.host.faultText(s.failure)
	}
	return l.resign
}

// canStep reports whether a leader takes requests from its inbox. Requests that arrive during a
// flush wait for it to end and then share one write: the group commit.
func (s *Shard) canStep() bool {
	l := s.lead
	return l.serving && !l.suspended && !l.handover.holding && !l.replica.log.flushing.Load() && l.pending.Load() < maxUncommitted
}

func (s *Shard) leadPause() time.Duration {
	d := time.Hour
	if s.canStep() {
		d = s.pause()
	}
	l := s.lead
	if !l.suspended && (l.replicated < l.replica.log.State().End.Length || l.set.Load().Successor != "") {
		d = min(d, stallCheck)
	}
	return d
}

// replicate writes the step's batches, ships them, and starts the leader's flush. The followers
// flush concurrently, and a later turn commits.
func (s *Shard) replicate(now int64) {
	r := s.lead.replica
	if len(s.eff.Append) == 0 && !s.eff.Flush {
		return
	}
	r.log.lazy = s.cfg.Fsync != shard.FsyncAlways && !s.cfg.Memory
	if len(s.eff.Append) > 0 && s.write(now) {
		r.log.recent = s.eff.Append
	}
	written := r.log.State().End.Length
	for _, b := range s.eff.Append {
		if b.Sequence() < written {
			s.lead.pending.Add(int64(len(b)))
			r.log.appended += int64(len(b))
		}
	}
	if s.eff.Flush || !r.log.lazy {
		s.lead.flushTo = written
	} else if s.dirty.IsZero() {
		s.dirty = s.host.cfg.Clock()
	}
	s.startFlush()
	r.advance()
	if r.log.alone {
		s.kick() // no acknowledgement will arrive
	}
	r.log.recent = nil
	clear(s.eff.Append)
	s.eff.Append = s.eff.Append[:0]
}

// startFlush flushes the leader's log in the background if anything waits for that.
func (s *Shard) startFlush() {
	r := s.lead.replica
	if r.log.flushing.Load() || r.log.State().Flushed >= max(s.lead.flushTo, r.core.MustFlush()) {
		return
	}
	s.dirty = time.Time{}
	disk := r.log.disk
	r.log.flushing.Store(true)
	s.host.background(&s.tasks, func() {
		_ = s.host.flushReplica(s.Ref, disk) // a failure poisons the log, which the next turn sees
		r.log.flushing.Store(false)
		signal(r.wake)
	})
}

// mayDeliver checks the lease once more before anything leaves the shard (S6). Without one, responses
// become unknown outcomes, and the other effects wait until the lease returns.
func (s *Shard) mayDeliver() bool {
	if err := s.CheckLease(); err != nil {
		s.lead.suspended = true
		s.failRequests(s.Now(), err)
		return false
	}
	for _, c := range s.eff.Committed {
		s.lead.pending.Add(-int64(len(c.Batch)))
	}
	s.lead.pending.Store(max(s.lead.pending.Load(), 0)) // the opening batch was not counted
	return true
}

// failRequests ends every client request that waits: with an unknown outcome if the core has seen it,
// and with why if it is still in the inbox.
func (s *Shard) failRequests(now int64, why *code.Error) {
	if !s.lead.serving {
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
func (s *Shard) followersFull(selfFull bool) bool {
	set := s.lead.set.Load().Replication
	free, full := s.host.cfg.Cluster.followerSpace(set)
	stale := s.host.cfg.Clock().Sub(s.lead.dropped) < spaceReportTime // selfFull may predate a deletion
	if selfFull && !stale && free >= set.Majority() && s.host.cfg.Clock().Sub(s.lead.since) > time.Second {
		s.lead.resign = diskFullReason
	}
	return full > 0 && free+1 < set.Majority()
}
