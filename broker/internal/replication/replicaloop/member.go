// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/indexes/shardkeys"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// member is the [replicaSet] of a replicated shard. It lives as long as the broker is a member or the
// learner. The rules of elections and replication are in [replica.Core], which stores, flushes, sends and
// changes the replica's role through [memberEnv].
type member struct {
	*Replica
	cluster *clusterstate.Cluster
	entry   *clusterstate.Entry // the cluster's entry for this replica
	core    *replica.Core
	env     replica.Env
	coreLog *memberLog // the replica's log, wrapped to implement [replica.Log] and [replica.Storage]

	passedToCore shardConfig       // what the host had assigned when the core was last told
	shardConfig                    // what the core acts on, which may be newer
	due          time.Duration     // when the core must advance; zero if it waits for events
	tenure       tenure            // state as the leader; valid only while the replica leads
	successor    string            // node to which the leader is handing over; it stays set until another node leads
	standby      shardkeys.Standby // a cache's key index, which a follower keeps current for a takeover
	repair       *repair.Repairer
	catchUp      *historypool.Job // reads the log for followers that catch up
	declined     []replica.Event  // last declined poll that was logged for each peer
}

func newMember(r *Replica, a brokerapi.Assignment, registered bool) *member {
	c := r.pool.cfg.Cluster
	r.log.opts.MemoryBytes = 2 * storage.DefaultMemoryBytes // a follower deletes segments later than its leader
	m := &member{Replica: r, cluster: c, coreLog: &memberLog{localLog: &r.log, cluster: c, metrics: &r.pool.metrics, basis: r.newestBasis}}
	m.env = memberEnv{m.coreLog, c.Network(), m}
	cfg := c.ReplicaConfig(a.Ref())
	cfg.Empty = r.log.memory && r.log.stored == nil
	cfg.Unregistered = !registered
	m.core = replica.New(cfg)
	m.repair = m.newRepairer()
	m.catchUp = r.pool.cfg.Shards.History.Polling(r.next.settings.Tenant, historypool.Upkeep, r.wake.Signal)
	m.entry = c.NewEntry(a.Ref(), r.next.settings.FullName(), r.wake)
	return m
}

func (m *member) start() { m.entry.Join() }

func (m *member) receive() (mustFlush bool) {
	// The messages first. A peer with a new disk connects only after the host has assigned its loss, and
	// its messages must not meet an older assignment.
	inbox := m.entry.TakeMessages()
	next, _ := m.input()
	if next != m.passedToCore || !m.isRoutine(inbox) {
		m.wake.MayBlock()
	}
	if next != m.passedToCore {
		m.reassign(next)
	}
	m.coreLog.openIfDue()
	m.checkLog() // before any message, so that a log in doubt confirms nothing and casts no vote
	now := m.cluster.Boot()
	for _, in := range inbox {
		message := in.Message
		if message.Kind == replica.Append && len(message.Batches) > 0 {
			m.coreLog.holdAppends(!message.Lazy && m.mayBufferAppends())
			mustFlush = !message.Lazy
		}
		if repair.Handles(message.Kind) {
			m.repair.Receive(now, in.From.Peer, message)
			m.noteRepaired()
		} else {
			m.core.Receive(now, m.env, in.From, message)
		}
		in.Release()
	}
	return mustFlush && m.shard == nil && m.coreLog.stored != nil && !m.coreLog.memory
}

// isRoutine reports whether a turn will only replicate. Any other turn may wait for the disk. Thousands
// of elections share their flushes only if they wait at the same time, so they must not queue for the
// scheduler's few workers.
func (m *member) isRoutine(inbox []clusterstate.Received) bool {
	settled := m.serving() || m.core.Following() != replica.Session{}
	return settled && m.coreLog.stored != nil && !slices.ContainsFunc(inbox, func(in clusterstate.Received) bool {
		kind := in.Message.Kind
		beginsSegment := slices.ContainsFunc(in.Message.Batches, batch.Batch.IsCheckpointStart)
		return (kind != replica.Append && kind != replica.Ack) || beginsSegment
	})
}

func (m *member) reassign(next shardConfig) {
	old := m.settings
	m.passedToCore = next
	m.settings = next.settings // m.assigned follows the core, which may know a newer one
	m.core.Assign(m.env, next.assigned)
	m.followCore()
	if m.shard != nil && leader.MustReopen(old, next.settings) { // the next leader opens with them
		m.core.Fail(m.env, "the log's settings changed")
	}
}

// followCore adopts the assignment that the core acts on.
func (m *member) followCore() {
	a := m.core.Assignment()
	if a == m.assigned {
		return
	}
	m.assigned = a
	m.coreLog.soleMember = slices.Equal(a.Replication.Members, []string{m.cluster.Node})
	if m.shard != nil {
		m.tenure.lease.SetReplicas(a.Replication)
	}
}

// checkLog takes the replica out of its role if its log is damaged or a flush has failed.
func (m *member) checkLog() {
	m.advanceRepair()
	switch err := m.coreLog.openDamage; {
	case err != nil && !m.coreLog.soleMember && !m.repair.Awaited(m.assigned.Replication): // the only copy waits for an operator
		m.core.Lose(m.env, m.store.FaultText(err))
	case m.coreLog.poisoned():
		m.core.Fail(m.env, errFlushFailed.Error())
		m.coreLog.closePoisoned()
	}
}

// advance lets the core act on what the turn has received. If it wins an election, the core calls
// [memberEnv.StartLeading].
func (m *member) advance() {
	m.stepCore(m.core.Advance)
	if m.coreLog.startsLate && m.core.CaughtUp() {
		m.coreLog.recheckStart()
	}
	if m.shard != nil {
		m.reviewTenure()
	}
}

// stepCore runs [replica.Core.Advance] or [replica.Core.Ship].
func (m *member) stepCore(step func(time.Duration, replica.Env) time.Duration) {
	if m.entry.Granted() {
		defer m.entry.ReturnGrants()
	}
	m.due = step(m.cluster.Boot(), m.env)
	m.catchUp.Release() // the rest of the turn is live work, and may block
	m.followCore()
}

// conclude never ends the replica. A member recovers within its set, or leaves it.
func (m *member) conclude() (end *code.Error) {
	if m.shard != nil {
		m.resignIfDue()
	} else if m.settings.Keep == control.KeepNewest {
		m.standby.CatchUp(m.store.Clock(), shardkeys.FollowerLog{
			Start: m.coreLog.State().Start, Mark: m.core.Mark(), Readable: m.coreLog.stored != nil && m.coreLog.openDamage == nil,
			PastGap: m.coreLog.PastGap, Read: m.coreLog.read,
		}, m.pool.cfg.Shards.KeyMemory)
	}
	m.repair.AdvanceCheck(m.assigned.Replication.Move, m.shard != nil)
	m.checkLog() // again, because nothing else would wake the replica for a fault of this turn
	m.reportToCluster()
	m.noteFaults()
	return nil
}

// reportToCluster publishes the replica's role, and its part of the heartbeat.
func (m *member) reportToCluster() {
	var hb brokerapi.Heartbeat
	m.core.Report(&hb)
	m.reportDamage(&hb)
	m.followCore()
	for i := range hb.Degraded {
		m.measureLag(&hb.Degraded[i])
	}
	m.entry.SetActive(m.shard != nil)
	if m.assigned.Leader != m.cluster.Node {
		m.successor = ""
	}
	m.entry.Report(clusterstate.Role{Assignment: m.assigned, Successor: m.successor, Serving: m.serving()}, &hb)
}

// measureLag adds to a leader's report how far its lagging followers are behind. A follower that
// has not responded in this generation is counted from the election.
func (m *member) measureLag(d *brokerapi.DegradedShard) {
	mark := m.core.Mark()
	for _, node := range d.Lagging {
		confirmed, _ := m.core.Confirmed(node)
		d.Behind = append(d.Behind, mark-min(mark, cmp.Or(confirmed, m.assigned.Replication.Elected.Length)))
	}
}

// noteFaults adds the state of the copy to the replica's status.
func (m *member) noteFaults() {
	m.status.Waiting = ""
	if err := cmp.Or(m.coreLog.openDamage, m.coreLog.retry.Err); err != nil {
		m.status.Waiting = m.store.FaultText(err)
	}
	if lost := m.core.Lost(); lost != m.status.Lost {
		m.status.Lost = lost
		m.coreLog.opts.Logger.Error("this copy of the shard is damaged and leaves the replica set", "shard", m.ref.Shard, "reason", lost)
	}
}

// finish leaves the shard's pending batches to the next leader.
func (m *member) finish(why *code.Error) {
	m.core.Fail(m.env, why.Message)
	m.entry.Leave()
	m.standby.Take(m.pool.cfg.Shards.KeyMemory)
	m.repair.Close()
	m.catchUp.End()
	if m.coreLog.poisoned() { // records the length at which the next opening must truncate
		m.coreLog.closePoisoned()
	}
}

func (m *member) mark() uint64 { return m.core.Mark() }

func (m *member) pause() time.Duration {
	d := m.repair.Pause()
	if m.due != 0 {
		d = min(d, m.due-m.cluster.Boot())
	}
	if m.coreLog.retry.Err != nil {
		d = min(d, m.coreLog.retry.At.Sub(m.store.Clock()))
	}
	if m.shard != nil {
		d = min(d, m.leaderPause())
	} else if m.standby.Behind {
		d = min(d, m.standby.Due.Sub(m.store.Clock()))
	}
	return d
}

func (m *member) failure() (damaged bool, failure error) { return false, nil }
