// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"time"

	"margay.dev/broker/internal/shardkeys"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file runs the [Shard] of a replica that leads. A publish takes two turns, and the functions
// below are in that order:
//
//  1. [Replica.runRound] takes it from the inbox and steps the shard's core.
//  2. [Replica.replicate] appends the batch, adds the log to the [cycleFlush], and ships the batch.
//     That flush begins when the scheduler's cycle ends. The followers flush concurrently.
//  3. In a later turn, [Replica.commit] reports to the core how much a majority has flushed.
//  4. [Replica.deliver] checks the lease, and the shard responds.
//
// [Replica.endTurn] reaches them through [Replica.lead] and [Replica.turnLeader]. Each turn commits earlier
// batches (steps 3 and 4) before it takes new requests (steps 1 and 2).
//
// Invariants:
//
//   - A batch is shipped only after the local append has succeeded.
//   - The shard serves no client until its opening batch has committed.
//   - Without a lease, no response or record leaves the shard (S6).
//
// None of these steps ends the leadership. [Replica.turnLeader] returns a reason to resign, and
// [Replica.lead] acts on it afterwards.

const (
	// maxUncommitted bounds the bytes of one shard that wait for a majority.
	maxUncommitted = 32 << 20
	// commitTimeout is how long requests wait without any commit or transfer before they fail.
	commitTimeout = 5 * time.Second
	// stallCheck is how often a leader with uncommitted batches checks its lease and commitTimeout.
	stallCheck = 250 * time.Millisecond
)

// leadership is a replica's progress as the leader of one generation. The replica's loop owns it.
type leadership struct {
	since      time.Time // when the replica was promoted
	serving    bool      // the opening batch is committed
	suspended  bool      // the last turn found no lease
	progress   time.Time // when a batch last committed or was in transit, or nothing was last pending
	resign     string    // why another replica should take over
	replicated uint64    // length on a majority at the last turn
	flushTo    uint64    // length that must be flushed
	pending    int64     // bytes written and not committed
	handover   handover
	yielding   time.Time // since when requests are held because the links are slow; zero if they are not
}

// turnLeader commits what a majority has confirmed and then takes new requests. It returns a reason
// if the replica should resign, and the successor if a handover to it is complete.
func (r *Replica) turnLeader(s *Shard) (resign, handedTo string) {
	l := &r.leadership
	l.handover.successor = r.successor
	if err := r.log.flaw.Load(); err != nil && r.stuck(s) {
		return r.store.faultText(err), "" // the followers may need the damaged part
	}
	if !r.core.Established() { // until the opening commits, a later leader may replace what it inherited
		return "", ""
	}
	now, clock := s.Now(), r.store.clock()
	err := s.lease.check()
	l.suspended = err != nil
	if l.suspended {
		r.failRequests(s, now, err)
		return "", ""
	}
	r.commit(s, now, clock)
	yielded := r.yieldToFasterLinks(s, clock)
	if yielded {
		return slowLinksReason, ""
	}
	r.handOver(s, now, clock)
	if r.canStep() {
		r.runRound(s)
	}
	r.startFlush(s) // for the writes that the previous flush did not cover
	switch {
	case s.writer.failure != nil:
		return r.store.faultText(s.writer.failure), ""
	case l.resign == "" && l.handover.done:
		return "it transferred leadership to " + r.successor, r.successor
	}
	return l.resign, ""
}

// runRound takes one round from the shard's inbox and replicates it. It ignores a closed inbox,
// because only the replica ends a leader.
func (r *Replica) runRound(s *Shard) {
	limit := maxRound
	if !s.cfg.Memory {
		limit = r.store.space.ReplicatedRound(maxRound)
	}
	round := s.beginRound(limit)
	if s.hasRecords(&round) && s.retention.dropsOldest() {
		r.dropOldest(s, round.now, sizeOf(round.publishes))
	}
	s.reportSpace(r.checkSpace(s))
	s.step(&round)
	r.replicate(s, round.now)
	r.deliver(s) // the responses that wait for no batch, such as refusals
	if s.writer.flushDue() {
		s.writer.schedule.reset()
		r.requestFlush()
	}
	s.endRound(&round)
}

// replicate appends the batches that the shard's core has accepted, requests the leader's flush, and
// ships them.
func (r *Replica) replicate(s *Shard, now int64) {
	if len(s.eff.Append) == 0 && !s.eff.Flush {
		return
	}
	lazy := s.cfg.Fsync != shard.FsyncAlways && !s.cfg.Memory
	var fresh []batch.Batch
	if len(s.eff.Append) > 0 {
		r.holdAppends(!lazy)
		switch err := s.append(now); {
		case err == nil: // only now, because the sequences of a failed write are used again
			fresh = s.eff.Append
			r.cluster.noteAppend()
		case isDiskFault(err):
			r.leadership.resign = r.store.faultText(r.log.check(err))
		}
	}
	r.leadership.pending += r.log.leaderWrote(s.eff.Append, lazy)
	if s.eff.Flush || !lazy {
		r.requestFlush()
	} else {
		s.writer.postponeFlush()
	}
	r.startFlush(s)
	r.ship(fresh)
	// Without a lease, eff is kept for a later delivery, and the batches must not be written twice.
	clear(s.eff.Append)
	s.eff.Append = s.eff.Append[:0]
}

// requestFlush makes the next flush cover everything written so far.
func (r *Replica) requestFlush() { r.leadership.flushTo = r.log.State().End.Length }

// startFlush adds the leader's log to the cycle's flush if anything waits for that. The end of the
// flush wakes the replica.
func (r *Replica) startFlush(s *Shard) {
	if r.log.flushing.Load() || r.log.State().Flushed >= max(r.leadership.flushTo, r.core.MustFlush()) {
		return
	}
	s.writer.schedule.reset()
	// As a task of the shard, so that the flush has ended before the replica follows another leader.
	ended := s.tasks.Begin()
	r.log.startFlush(func() {
		r.wake.signal()
		ended()
	})
}

// ship sends the leader's log to the followers. The batches in fresh were just appended, and are
// not read back.
func (r *Replica) ship(fresh []batch.Batch) {
	r.log.recent = fresh
	r.advance(r.core.Ship)
	r.log.recent = nil
	if r.log.alone {
		r.wake.signal() // no acknowledgement will arrive
	}
}

// commit reports to the shard's core how much the leader and a majority hold, and delivers what that
// commits. If nothing has committed or been in transit for commitTimeout, it fails the waiting requests.
func (r *Replica) commit(s *Shard, now int64, clock time.Time) {
	l, log := &r.leadership, r.log.State()
	replicated := r.core.Mark()
	if log.Lazy { // the mark waits for flushes that may be far apart, which is no stall
		replicated = r.core.Written()
	}
	if replicated != l.replicated || replicated == log.End.Length {
		l.replicated, l.progress = replicated, clock
	}
	if clock.Sub(l.progress) >= stallCheck && r.inTransit(s.lease.replicas().Members...) {
		l.progress = clock
	}
	s.core.Step(now, shard.Flushed{Length: log.Flushed}, &s.eff)
	s.core.Step(now, shard.Quorum{Length: r.core.Mark(), Written: r.core.Written(), Copies: s.lease.replicas().Majority()}, &s.eff)
	r.deliver(s)
	if !l.serving {
		l.serving = true // Replica.report then has the host route requests to the shard
		r.sessions.greet(s)
	}
	stalled := clock.Sub(l.progress) >= commitTimeout
	s.lease.stalled.Store(stalled)
	if stalled {
		r.failRequests(s, now, s.lease.admit())
	}
}

// deliver checks the lease once more before anything leaves the shard (S6), because the write may
// have taken long. Without one, responses become unknown outcomes, and the other effects wait until
// the lease returns.
func (r *Replica) deliver(s *Shard) {
	l := &r.leadership
	if err := s.lease.check(); err != nil {
		l.suspended = true
		r.failRequests(s, s.Now(), err)
		return
	}
	for _, c := range s.eff.Committed {
		l.pending -= int64(len(c.Batch))
	}
	l.pending = max(l.pending, 0) // the opening batch was not counted
	s.deliver()
}

// failRequests ends every client request that waits: with an unknown outcome if the core has seen it,
// and with why if it is still in the inbox.
func (r *Replica) failRequests(s *Shard, now int64, why *code.Error) {
	if !r.leadership.serving { // no client can reach the shard yet
		return
	}
	unknown := code.New(code.OutcomeUnknown, "%s", why.Message)
	s.core.Step(now, shard.Stalled{Err: unknown}, &s.eff)
	for i, a := range s.eff.Answers { // a success or a conflict could be outdated too
		s.eff.Answers[i] = shard.Answer{To: a.To, Err: unknown}
	}
	s.refuseQueued(why, fromClient)
}

// checkSpace reports whether records must be refused: this broker is out of space, or so many
// followers are that a record cannot commit. If a majority could do without this broker, it resigns.
func (r *Replica) checkSpace(s *Shard) (full bool) {
	full = s.retention.outOfSpace()
	if s.cfg.Memory {
		return full
	}
	l, set := &r.leadership, s.lease.replicas()
	freeFollowers, fullFollowers := r.cluster.followerSpace(set)
	s.retention.observeDisks(full || fullFollowers > 0)
	// After a deletion or an election, the reports of free space may be outdated.
	settled := full && !s.retention.justDropped() && r.store.clock().Sub(l.since) > time.Second
	if settled && freeFollowers >= set.Majority() {
		l.resign = diskFullReason
	}
	return full || fullFollowers > 0 && freeFollowers+1 < set.Majority()
}

// stuck reports whether the leader has committed nothing for commitTimeout.
func (r *Replica) stuck(s *Shard) bool {
	l := &r.leadership
	return s.lease.stalled.Load() || !l.serving && r.store.clock().Sub(l.since) >= commitTimeout
}

// canStep reports whether a leader takes requests from its inbox. Requests that arrive during a
// flush wait for it to end and then share one write: the group commit.
func (r *Replica) canStep() bool {
	l := &r.leadership
	holding := l.handover.holding || !l.yielding.IsZero()
	return l.serving && !l.suspended && !holding && !r.log.flushing.Load() && l.pending < maxUncommitted
}

// leaderPause returns how long the leader may go without a turn if nothing arrives.
func (r *Replica) leaderPause(s *Shard) time.Duration {
	l, d := &r.leadership, time.Hour
	if r.canStep() { // otherwise a timer that is due would make the loop spin
		d = s.Pause()
	}
	waiting := l.replicated < r.log.State().End.Length || l.handover.successor != "" || r.cluster.links.slow.Load()
	if waiting && !l.suspended { // the cluster wakes a leader whose lease may have returned
		d = min(d, stallCheck)
	}
	return d
}

// served returns the shard once it serves clients, and otherwise nil.
func (r *Replica) served() *Shard {
	if !r.leadership.serving {
		return nil
	}
	return r.leader
}

// startLeading replays the log into a new shard, and writes and flushes the opening batch.
func (r *Replica) startLeading(generation uint64) error {
	r.followCore()
	r.leadership = leadership{since: r.store.clock()}
	l := &lease{ref: r.Ref, generation: generation, cluster: r.cluster}
	l.setReplicas(r.assigned.Replication)
	s := r.shards.newShard(r.Ref, r.settings, generation, loopLinks{wake: r.wake, watch: r.log.watch, damage: &r.log.flaw, lease: l})
	end := r.log.watch.BeginRecovery()
	err := s.recovered(r.log.disk)
	end()
	if err = r.log.check(err); err != nil {
		return fmt.Errorf("replay log: %s", r.store.faultText(err))
	}
	s.start()
	r.leading.Store(generation)
	if err := r.writeOpening(s); err != nil {
		r.leading.Store(0)
		return fmt.Errorf("write the new leader's first batch: %s", r.store.faultText(err))
	}
	s.keys.Warm = r.standby.Take(r.keyMemory) // last, so that a failure leaves the follower its index
	r.leader = s
	r.store.metrics.promotions.Inc()
	return nil
}

func (r *Replica) writeOpening(s *Shard) error {
	s.core.Open(s.Now(), &s.eff)
	defer s.eff.Reset()
	if err := r.log.Append(s.eff.Append); err != nil {
		return err
	}
	return r.log.Flush()
}

// stopLeading closes the shard and keeps its key index. Its pending batches stay in the log, for the
// next leader to commit or truncate.
func (r *Replica) stopLeading() {
	r.wake.mayBlock() // the shard waits for its flush, which begins only when the cycle ends
	s := r.leader
	r.leader = nil
	r.leading.Store(0)
	s.inbox.close(notLeader(s.Ref)) // first, because a deposed lease leaves the refusal to the inbox
	s.lease.deposed.Store(true)
	unknown := code.New(code.OutcomeUnknown, "the leader of shard %d stepped down before the request committed", s.Ref.Shard)
	s.core.Step(s.Now(), shard.Lost{Err: unknown}, &s.eff)
	s.respond()
	why := s.inbox.closedBy()
	s.release(why)
	if why.Code == code.ShuttingDown { // otherwise the index stays in memory, and the election must not wait
		s.saveKeysAtClose()
	}
	r.standby = s.keys.ToStandby(s.view.Load())
	if r.standby.Next > r.core.Mark() { // with weak acks, the index holds batches that may be truncated
		r.standby = shardkeys.Standby{}
	}
	if r.standby.Index != nil {
		r.standby.Count(r.keyMemory)
	}
}
