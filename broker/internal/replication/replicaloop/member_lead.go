// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"fmt"
	"time"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/indexes/shardkeys"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has the [leaderRules] of a member, between the beginning and the end of its tenure.

const (
	// commitTimeout is how long requests wait without any commit or transfer before they fail.
	commitTimeout = 5 * time.Second
	// stallCheck is how often a leader with uncommitted batches checks its lease and commitTimeout.
	stallCheck = 250 * time.Millisecond
)

// DiskFullReason is why a broker without disk space resigns, and reports itself as unfit.
const DiskFullReason = "the disk is full"

// tenure is a member's state as the leader of one generation.
type tenure struct {
	lease      *clusterstate.Lease
	since      time.Time // when the member became the leader
	progress   time.Time // last time that a batch committed or was in transit, or that none was pending
	replicated uint64    // length on a majority at the last turn
	resign     string    // why another replica should take over, or ""
	handover   handover
	yielding   time.Time // since when requests are held because the links are slow; zero if they are not
}

// beginTenure opens the shard after an election, and writes and flushes its opening batch.
func (m *member) beginTenure(generation uint64) error {
	m.followCore()
	replicas := m.assigned.Replication
	lease := m.cluster.NewLease(m.ref, generation, replicas)
	m.tenure = tenure{lease: lease, since: m.store.Clock()}
	onDamage := func() (takeover bool) {
		m.wake.Signal() // the next turn reports and repairs it
		return len(lease.Replicas().Members) != 1
	}
	s, err := m.startLeading(m.settings, leader.Config{
		Generation: generation, Lease: lease, Replicas: replicas.Members, Forced: replicas.Forced, OnDamage: onDamage,
	})
	if err != nil {
		return fmt.Errorf("replay log: %s", m.store.FaultText(m.coreLog.check(err)))
	}
	m.entry.SetLeading(generation)
	if err := s.WriteOpening(m.appendAndFlush); err != nil {
		m.entry.SetLeading(0)
		return fmt.Errorf("write the new leader's first batch: %s", m.store.FaultText(err))
	}
	s.AdoptKeys(&m.standby) // last, so that a failure leaves the follower its index
	m.setShard(s)
	m.pool.metrics.promotions.Inc()
	return nil
}

func (m *member) appendAndFlush(batches []batch.Batch) error {
	if err := m.coreLog.Append(batches); err != nil {
		return err
	}
	return m.coreLog.Flush()
}

// reviewTenure precedes a leader's work in each turn. It resigns if the leader cannot continue.
func (m *member) reviewTenure() {
	if m.entry.Deposed(m.leadership.generation) {
		// Its broker has resigned for it. Further probes would keep the followers from electing.
		m.core.Fail(m.env, "its disk stalled")
		m.wake.Signal()
		return
	}
	m.successor = m.core.Successor(m.env)
	if flaw := m.coreLog.foundDamage.Load(); flaw != nil && m.stuck() { // the followers may need the damaged part
		m.core.Fail(m.env, m.store.FaultText(flaw))
		m.wake.Signal() // for the election
	}
}

// stuck reports whether the leader has committed nothing for commitTimeout.
func (m *member) stuck() bool {
	return m.tenure.lease.Stalled() || (!m.leadership.serving && m.store.Clock().Sub(m.tenure.since) >= commitTimeout)
}

func (m *member) quorum() (q shard.Quorum, established bool) {
	return shard.Quorum{Length: m.core.Mark(), Written: m.core.Written(), Copies: m.tenure.lease.Replicas().Majority()}, m.core.Established()
}

func (m *member) followersFlushed() uint64 { return m.core.FollowersFlushed() }

func (m *member) afterCommit(now int64, began time.Time) {
	m.checkProgress(now, began)
	if yielded := m.yieldToFasterLinks(began); yielded {
		m.tenure.resign = clusterstate.SlowLinksReason
		return
	}
	m.handOver(now, began)
}

// checkProgress fails the waiting requests if nothing has committed or been in transit for commitTimeout.
func (m *member) checkProgress(now int64, clock time.Time) {
	t, log := &m.tenure, m.coreLog.State()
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

func (m *member) pausesRequests() bool {
	return m.tenure.handover.holding || !m.tenure.yielding.IsZero()
}

func (m *member) roundLimit() int {
	if m.coreLog.memory {
		return leader.MaxRound
	}
	return m.store.Space.ReplicatedRound(leader.MaxRound)
}

// dropOldest only starts the deletion. Records are refused until it has committed and freed enough.
func (m *member) dropOldest(now, bytes int64) {
	s, replicas, space := m.shard, m.tenure.lease.Replicas(), m.store.Space
	full := m.cluster.FollowerSpace(replicas).Full
	if space.Full() {
		full++
	}
	switch {
	case len(replicas.Members)-full >= replicas.Majority(): // records can commit, and a deletion affects every copy
	case s.Uncommitted(), s.JustDropped(): // an earlier deletion may be enough
	default:
		s.DropOldest(now, max(space.Missing(bytes), 0))
	}
}

// checkSpace refuses records if this broker is out of space, or so many followers are that a record
// cannot commit. If a majority could do without this broker, it resigns.
func (m *member) checkSpace() (refuse, anyFull bool) {
	full := m.shard.OutOfSpace()
	if m.coreLog.memory {
		return full, false
	}
	t, replicas := &m.tenure, m.tenure.lease.Replicas()
	followers := m.cluster.FollowerSpace(replicas)
	m.shard.ReportFollowers(followers.LeastSpare, followers.Absent)
	// After a deletion or an election, the reports of free space may be outdated.
	settled := full && !m.shard.JustDropped() && m.store.Clock().Sub(t.since) > time.Second
	if settled && followers.Free >= replicas.Majority() {
		t.resign = DiskFullReason
	}
	lacksMajority := followers.Full > 0 && followers.Free+1 < replicas.Majority()
	return full || lacksMajority, full || followers.Full > 0
}

// mayBufferAppends requires that each acknowledged record is on other disks too.
func (m *member) mayBufferAppends() bool {
	return !m.coreLog.soleMember && m.settings.MinAck == control.AckQuorum
}

// afterAppend starts the leader's flush, and ships its log to the followers.
func (m *member) afterAppend(_ int64, a appended) {
	switch {
	case len(a.batches) > 0:
		m.cluster.NoteAppend()
	case a.err != nil && logstore.IsDiskFault(a.err):
		m.tenure.resign = m.store.FaultText(m.coreLog.check(a.err))
	}
	m.coreLog.lazy = m.shard.Lazy()
	m.coreLog.appended += a.bytes
	if m.coreLog.memory { // the core counts only flushed batches
		m.requestFlush()
	}
	m.flush()
	m.coreLog.recent = a.batches
	m.stepCore(m.core.Ship)
	m.coreLog.recent = nil
	if m.coreLog.soleMember {
		m.wake.Signal() // no acknowledgement will arrive
	}
}

// flush starts the requested flush, and does not wait for it. The leader ships and commits earlier batches
// meanwhile. If the flush fails, [member.checkLog] finds the log poisoned.
func (m *member) flush() {
	m.leadership.flushTo = max(m.leadership.flushTo, m.core.MustFlush())
	if m.flushWanted() {
		m.startFlush()
	}
}

// leaderPause returns how long the leader may go without checking its progress.
func (m *member) leaderPause() time.Duration {
	waiting := m.tenure.replicated < m.coreLog.State().End.Length || m.successor != "" || m.cluster.SlowLinks()
	if waiting && !m.leadership.suspended { // the cluster wakes a leader whose lease may have returned
		return stallCheck
	}
	return untilWoken
}

// resignIfDue follows a leader's work in each turn. It resigns if the turn has found a reason to.
func (m *member) resignIfDue() {
	switch err := m.shard.Failure(); {
	case err != nil:
		m.core.Fail(m.env, m.store.FaultText(err))
	case m.tenure.resign != "":
		m.core.Fail(m.env, m.tenure.resign)
	case m.tenure.handover.done:
		m.core.HandOver(m.env, m.successor, "it transferred leadership to "+m.successor)
	default:
		return
	}
	m.wake.Signal() // for the election
}

// endTenure closes the shard, and keeps its key index.
func (m *member) endTenure() {
	m.entry.SetLeading(0)
	// Close first: once the lease has ended, Admit passes requests to the inbox, which must refuse them.
	m.shard.Close(clusterstate.NotLeader(m.ref))
	m.tenure.lease.End()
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
