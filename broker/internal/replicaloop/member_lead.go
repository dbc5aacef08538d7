// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"fmt"
	"time"

	"margay.dev/broker/internal/clusterstate"
	"margay.dev/broker/internal/leader"
	"margay.dev/broker/internal/logstore"
	"margay.dev/broker/internal/shardkeys"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has the [leaderRules] of a member, between the beginning and the end of its term.

const (
	// commitTimeout is how long requests wait without any commit or transfer before they fail.
	commitTimeout = 5 * time.Second
	// stallCheck is how often a leader with uncommitted batches checks its lease and commitTimeout.
	stallCheck = 250 * time.Millisecond
)

// DiskFullReason is why a broker without disk space resigns, and reports itself as unfit.
const DiskFullReason = "the disk is full"

// term is a member's state as the leader of one generation.
type term struct {
	lease      *clusterstate.Lease
	since      time.Time // when the member became the leader
	progress   time.Time // when a batch last committed or was in transit, or nothing was last pending
	replicated uint64    // length on a majority at the last turn
	resign     string    // why another replica should take over, or ""
	handover   handover
	yielding   time.Time // since when requests are held because the links are slow; zero if they are not
}

// beginTerm opens the shard after an election, and writes and flushes its opening batch.
func (m *member) beginTerm(generation uint64) error {
	m.followCore()
	set := m.assigned.Replication
	lease := m.cluster.NewLease(m.ref, generation, set)
	m.term = term{lease: lease, since: m.store.Clock()}
	onDamage := func() (takeover bool) {
		m.wake.Signal() // the next turn reports and repairs it
		return len(lease.Replicas().Members) != 1
	}
	s, err := m.startLeading(m.settings, leader.Term{
		Generation: generation, Lease: lease, Replicas: set.Members, Forced: set.Forced, OnDamage: onDamage,
	})
	if err != nil {
		return fmt.Errorf("replay log: %s", m.store.FaultText(m.log.check(err)))
	}
	m.entry.SetLeading(generation)
	if err := s.WriteOpening(m.appendAndFlush); err != nil {
		m.entry.SetLeading(0)
		return fmt.Errorf("write the new leader's first batch: %s", m.store.FaultText(err))
	}
	s.AdoptKeys(&m.standby) // last, so that a failure leaves the follower its index
	m.setLeader(s)
	m.pool.metrics.promotions.Inc()
	return nil
}

func (m *member) appendAndFlush(batches []batch.Batch) error {
	if err := m.log.Append(batches); err != nil {
		return err
	}
	return m.log.Flush()
}

// reviewTerm precedes a leader's work in each turn. It resigns if the leader cannot continue.
func (m *member) reviewTerm() {
	if m.entry.Deposed(m.leadership.generation) {
		// Its broker has resigned for it. Further probes would keep the followers from electing.
		m.core.Fail(m.env, "its disk stalled")
		m.wake.Signal()
		return
	}
	m.successor = m.core.Successor(m.env)
	m.term.handover.successor = m.successor
	if flaw := m.log.flaw.Load(); flaw != nil && m.stuck() { // the followers may need the damaged part
		m.core.Fail(m.env, m.store.FaultText(flaw))
		m.wakeForElection()
	}
}

// stuck reports whether the leader has committed nothing for commitTimeout.
func (m *member) stuck() bool {
	return m.term.lease.Stalled() || !m.leadership.serving && m.store.Clock().Sub(m.term.since) >= commitTimeout
}

func (m *member) quorum() (q shard.Quorum, established bool) {
	return shard.Quorum{Length: m.core.Mark(), Written: m.core.Written(), Copies: m.term.lease.Replicas().Majority()}, m.core.Established()
}

func (m *member) afterCommit(now int64, began time.Time) {
	m.checkProgress(now, began)
	if yielded := m.yieldToFasterLinks(began); yielded {
		m.term.resign = clusterstate.SlowLinksReason
		return
	}
	m.handOver(now, began)
}

// checkProgress fails the waiting requests if nothing has committed or been in transit for commitTimeout.
func (m *member) checkProgress(now int64, clock time.Time) {
	t, log := &m.term, m.log.State()
	replicated := m.core.Mark()
	if log.Lazy { // the mark waits for flushes that may be far apart, which is no stall
		replicated = m.core.Written()
	}
	if replicated != t.replicated || replicated == log.End.Length {
		t.replicated = replicated
		t.progress = clock
	}
	if clock.Sub(t.progress) >= stallCheck && m.entry.InTransit(t.lease.Replicas().Members...) {
		t.progress = clock
	}
	stalled := clock.Sub(t.progress) >= commitTimeout
	t.lease.SetStalled(stalled)
	if stalled {
		m.failRequests(now, t.lease.Admit())
	}
}

func (m *member) holdsRequests() bool { return m.term.handover.holding || !m.term.yielding.IsZero() }

func (m *member) roundLimit() int {
	if m.log.memory {
		return leader.MaxRound
	}
	return m.store.Space.ReplicatedRound(leader.MaxRound)
}

// dropOldest only starts the deletion. Records are refused until it has committed and freed enough.
func (m *member) dropOldest(now, bytes int64) {
	s, set, space := m.leader, m.term.lease.Replicas(), m.store.Space
	_, full := m.cluster.FollowerSpace(set)
	if space.Full() {
		full++
	}
	switch {
	case len(set.Members)-full >= set.Majority(): // records can commit, and a deletion affects every copy
	case s.Uncommitted(), s.JustDropped(): // an earlier deletion may be enough
	default:
		s.DropOldest(now, max(space.Missing(bytes), 0))
	}
}

// checkSpace refuses records if this broker is out of space, or so many followers are that a record
// cannot commit. If a majority could do without this broker, it resigns.
func (m *member) checkSpace() (refuse, anyFull bool) {
	full := m.leader.OutOfSpace()
	if m.log.memory {
		return full, false
	}
	t, set := &m.term, m.term.lease.Replicas()
	freeFollowers, fullFollowers := m.cluster.FollowerSpace(set)
	// After a deletion or an election, the reports of free space may be outdated.
	settled := full && !m.leader.JustDropped() && m.store.Clock().Sub(t.since) > time.Second
	if settled && freeFollowers >= set.Majority() {
		t.resign = DiskFullReason
	}
	lacksMajority := fullFollowers > 0 && freeFollowers+1 < set.Majority()
	return full || lacksMajority, full || fullFollowers > 0
}

// mayHoldAppends requires that each acknowledged record is on other disks too.
func (m *member) mayHoldAppends() bool { return !m.log.alone && m.settings.MinAck == control.AckQuorum }

// afterAppend starts the leader's flush, and ships its log to the followers.
func (m *member) afterAppend(_ int64, a appended) {
	switch {
	case len(a.batches) > 0:
		m.cluster.NoteAppend()
	case a.err != nil && logstore.IsDiskFault(a.err):
		m.term.resign = m.store.FaultText(m.log.check(a.err))
	}
	m.log.lazy = m.leader.Lazy()
	m.log.appended += a.bytes
	if m.log.memory { // the core counts only flushed batches
		m.requestFlush()
	}
	m.flush()
	m.log.recent = a.batches
	m.stepCore(m.core.Ship)
	m.log.recent = nil
	if m.log.alone {
		m.wake.Signal() // no acknowledgement will arrive
	}
}

// flush lets the turns continue meanwhile, so that the leader ships and commits earlier batches. If the
// flush fails, [member.checkLog] finds the log poisoned.
func (m *member) flush() {
	m.leadership.flushTo = max(m.leadership.flushTo, m.core.MustFlush())
	if m.flushWanted() {
		m.startFlush()
	}
}

// leaderPause returns how long the leader may go without checking its progress.
func (m *member) leaderPause() time.Duration {
	waiting := m.term.replicated < m.log.State().End.Length || m.term.handover.successor != "" || m.cluster.SlowLinks()
	if waiting && !m.leadership.suspended { // the cluster wakes a leader whose lease may have returned
		return stallCheck
	}
	return untilWoken
}

// resignIfDue follows a leader's work in each turn. It acts on the reasons to resign that this has found.
func (m *member) resignIfDue() {
	switch err := m.leader.Failure(); {
	case err != nil:
		m.core.Fail(m.env, m.store.FaultText(err))
	case m.term.resign != "":
		m.core.Fail(m.env, m.term.resign)
	case m.term.handover.done:
		m.core.HandOver(m.env, m.successor, "it transferred leadership to "+m.successor)
	default:
		return
	}
	m.wakeForElection()
}

func (m *member) wakeForElection() {
	if m.assigned.Elects() {
		m.wake.Signal()
	}
}

// endTerm closes the shard, and keeps its key index.
func (m *member) endTerm() {
	m.entry.SetLeading(0)
	m.leader.Close(clusterstate.NotLeader(m.ref)) // first, because an ended lease leaves the refusal to the inbox
	m.term.lease.End()
	s, why := m.stopLeading()
	if why.Code == code.ShuttingDown { // otherwise the index stays in memory, and the election must not wait
		s.SaveKeys()
	}
	m.standby = s.TakeKeys()
	if m.standby.Next > m.core.Mark() { // with weak acks, the index holds batches that may be truncated
		m.standby = shardkeys.Standby{}
	}
	if m.standby.Index != nil {
		m.standby.Count(m.pool.cfg.Shards.KeyMemory)
	}
}
