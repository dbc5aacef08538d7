// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/historypool"
	"margay.dev/broker/internal/hot"
	"margay.dev/broker/internal/repair"
	"margay.dev/broker/internal/rolelog"
	"margay.dev/broker/internal/shardkeys"
	"margay.dev/broker/replica"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Replica is this broker's copy of a replicated shard. It lives as long as the broker is a member or
// the learner, and owns the log. While it leads, it also runs a [Shard], which is discarded when the
// generation ends. Each turn, from [Replica.beginTurn] to [Replica.endTurn], runs these steps:
//
//  1. Adopt the newest assignment from the catalog or a peer, and open the log if it is closed.
//  2. Pass the peers' messages to the core, and then let it advance. The core stores, flushes, sends
//     and changes role through [replicaEnv].
//  3. As the leader, commit and take new requests; see [Replica.turnLeader]. As a follower of a cache,
//     update the standby index.
//  4. Report the result to the heartbeat and to the host.
type Replica struct {
	Ref Ref
	replicaResources
	wake       waker
	leading    atomic.Uint64 // the generation that it leads, or zero
	generation atomic.Uint64 // the highest that it has seen
	stalledIn  atomic.Uint64 // a generation that it must stop leading; see [Cluster.depose]
	active     atomic.Bool   // the replica leads, or is preparing to
	granted    atomic.Bool   // a congested session may be waiting for it to send

	// Guarded by Cluster.mu.
	watch leaderWatch
	shown Copy

	mu     sync.Mutex
	next   *assignment // the newest assignment from the catalog or a peer
	inbox  []received  // bounded by the transport
	closed *code.Error

	// Owned by the turns, which never overlap.
	given       assignment // the assignment last passed to the core
	assignment             // what the core acts on, which may be newer
	successor   string     // the node to which the leader is handing over
	core        *replica.Core
	env         replica.Env
	log         replicaLog
	leader      *Shard     // nil unless the replica leads
	leadership  leadership // valid while it does
	standby     shardkeys.Standby
	repair      *repair.Repairer
	catchUp     *historypool.Job // reads the log for followers that catch up
	awaitsFlush bool             // the turn is suspended; see [Host.stepReplica]
	due         time.Duration    // when the core must advance; zero if it waits for events
	reported    replicaStatus
	declined    []replica.Event // the last declined poll that was logged for each peer
}

// replicaResources is what a replica uses of its broker.
type replicaResources struct {
	node      string
	cluster   *Cluster
	store     *logStore
	shards    *shardFactory
	keyMemory *hot.KeyMemory // counts the standby
	sessions  *Sessions
	roles     *rolelog.Log
}

// assignment is a replicated shard's settings, leader and members, from the catalog or a peer.
type assignment struct {
	settings *control.Log
	assigned control.Assignment
}

// received is a message from a peer.
type received struct {
	from    replica.Session
	message *replica.Message
	done    func()
}

func (r received) release() {
	if r.done != nil {
		r.done()
	}
}

// replicaStatus is what the host's loop needs for routing and health.
type replicaStatus struct {
	serving       *Shard
	lost, waiting string
}

// replicaEnv implements [replica.Env].
type replicaEnv struct {
	*replicaLog
	network
	r *Replica
}

func (e replicaEnv) StartLeading(generation uint64) error { return e.r.startLeading(generation) }
func (e replicaEnv) StopLeading()                         { e.r.stopLeading() }

func (h *Host) startReplica(s *shardEntry, l *control.Log, a control.Assignment) {
	c := h.cfg.Cluster
	r := &Replica{Ref: a.Ref(), wake: newWaker(), replicaResources: replicaResources{
		node: h.cfg.Node, cluster: c, store: h.store, shards: h.shards, keyMemory: h.keyMemory, sessions: &h.sessions, roles: &h.roles,
	}}
	r.log.store, r.log.cluster, r.log.node = h.store, c, h.cfg.Node
	r.log.ref, r.log.opts = r.Ref, h.store.options(r.Ref, l)
	r.log.memory, r.log.disk, r.log.retry.cut = l.Storage == control.StorageMemory, s.kept, s.retry.cut
	r.env = replicaEnv{&r.log, network{c}, r}
	stored, started := c.promises.Get(r.Ref), c.started
	if a.Elects() {
		started = c.cfg.Boot() // an earlier replica in this process may have granted a lease
	}
	r.core = replica.New(replica.Config{
		Shard: r.Ref, Node: h.cfg.Node, StartID: c.cfg.Incarnation.StartID, Started: started, Window: c.cfg.Window,
		Disk: c.cfg.Incarnation.Disk, Promised: stored.Promised, Record: stored.Record, Empty: r.log.memory && s.kept == nil,
		Unregistered: !h.catalog.current,
	})
	r.repair = r.newRepairer()
	r.active.Store(true) // opening the log may take long
	r.watch.elects, r.watch.name = a.Elects(), l.FullName()
	r.log.watch = h.disk.NewWatch(r.Ref)
	r.generation.Store(max(r.core.Generation(), a.Generation))
	if h.stepped == nil {
		r.wake.task = h.scheduler.Add(func() (time.Duration, bool) { return h.stepReplica(r) })
	}
	r.catchUp = h.History().Polling(l.Tenant, historypool.Upkeep, r.wake.signal)
	r.next = &assignment{l, a}
	*s = shardEntry{replica: r}
	c.mu.Lock()
	c.replicas[r.Ref] = r
	c.mu.Unlock()
	if h.stepped == nil {
		h.spawn(func() func() {
			<-r.wake.task.Done()
			return func() { h.reapReplica(r) }
		})
	}
	r.wake.signal()
}

func (h *Host) noteStatus(ref Ref, status replicaStatus) {
	h.inLoop(func() {
		s := h.entries[ref]
		s.shard, s.waiting, h.catalog.dirty[ref.Log] = status.serving, status.waiting, true
		if status.lost != "" {
			s.damaged = errors.New(status.lost)
		}
	})
}

// reapReplica removes a replica whose last turn has ended. The shard may reopen with one copy.
func (h *Host) reapReplica(r *Replica) {
	*h.entries[r.Ref], h.catalog.dirty[r.Ref.Log] = shardEntry{kept: r.log.disk, retry: retryOpen{cut: r.log.retry.cut}}, true
}

func (r *Replica) assign(l *control.Log, a control.Assignment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if next := (assignment{l, a}); r.next == nil || *r.next != next {
		r.next = &next
		r.wake.signal()
	}
}

func (r *Replica) receive(in received) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed == nil {
		r.inbox = append(r.inbox, in)
		r.wake.signal()
	}
	return r.closed == nil
}

func (r *Replica) close(why *code.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = cmp.Or(r.closed, why)
	r.wake.signal()
}

// lead runs one turn of the shard that the replica leads.
func (r *Replica) lead() {
	if r.stalledIn.Load() == r.leader.lease.generation {
		// Its broker has resigned for it. Further probes would keep the followers from electing.
		r.core.Fail(r.env, "its disk stalled")
		r.wake.signal()
		return
	}
	r.successor = r.core.Successor(r.env)
	switch reason, successor := r.turnLeader(r.leader); {
	case successor != "":
		r.core.HandOver(r.env, successor, reason)
	case reason != "":
		r.core.Fail(r.env, reason)
	default:
		return
	}
	if r.assigned.Elects() {
		r.wake.signal() // to take part in the election
	}
}

func (r *Replica) reassign(next assignment) {
	old := r.settings
	r.given, r.settings = next, next.settings // r.assigned follows the core, which may know a newer one
	r.core.Assign(r.env, next.assigned)
	r.followCore()
	if r.leader == nil {
		return
	}
	if applied := r.shards.update(r.leader, old, next.settings); !applied { // the next leader opens with them
		r.core.Fail(r.env, "the log's settings changed")
	}
}

// followCore adopts the assignment that the core acts on.
func (r *Replica) followCore() {
	a := r.core.Assignment()
	if a == r.assigned {
		return
	}
	r.assigned = a
	r.log.alone = slices.Equal(a.Replication.Members, []string{r.node})
	if r.leader != nil {
		r.leader.lease.setReplicas(a.Replication)
	}
}

// advance runs [replica.Core.Advance] or [replica.Core.Ship].
func (r *Replica) advance(step func(time.Duration, replica.Env) time.Duration) {
	c := r.cluster
	if r.granted.Load() {
		defer c.returnGrants(r)
	}
	r.due = step(c.cfg.Boot(), r.env)
	r.catchUp.Release() // the rest of the turn is live work, and may block
	r.followCore()
}

// checkLog takes the replica out of its role if its log is damaged or a flush has failed.
func (r *Replica) checkLog() {
	r.advanceRepair()
	if err := r.log.damaged; err != nil && !r.log.alone && !r.repair.Awaited(r.assigned.Replication) { // the only copy waits for an operator
		r.core.Lose(r.env, r.store.faultText(err))
	} else if r.log.poisoned() {
		r.core.Fail(r.env, errFlushFailed.Error())
		r.log.closePoisoned()
	}
}

// report publishes the replica's state to the heartbeat, and records its status for the host's loop.
func (r *Replica) report() {
	var hb control.Heartbeat
	r.core.Report(&hb)
	r.reportDamage(&hb)
	r.followCore()
	r.active.Store(r.leader != nil)
	if r.assigned.Leader != r.node {
		r.successor = ""
	}
	r.cluster.setReport(r, &hb)
	r.generation.Store(max(r.core.Generation(), r.log.State().End.Generation))

	status := replicaStatus{serving: r.served(), lost: r.core.Lost()}
	if err := cmp.Or(r.log.damaged, r.log.retry.err); err != nil {
		status.waiting = r.store.faultText(err)
	}
	if status.lost != r.reported.lost {
		r.log.opts.Logger.Error("this copy of the shard is damaged and leaves the replica set", "shard", r.Ref.Shard, "reason", status.lost)
	}
	r.reported = status
}

func (r *Replica) finish(inbox []received, why *code.Error) {
	if r.leader != nil {
		r.leader.inbox.close(why) // first, so that clients get this reason rather than a redirect
	}
	r.core.Fail(r.env, why.Message)
	c := r.cluster
	c.mu.Lock()
	delete(c.replicas, r.Ref)
	c.reports.Delete(r.Ref)
	c.mu.Unlock()
	for _, in := range inbox {
		in.release()
	}
	r.standby.Take(r.keyMemory)
	r.repair.Close()
	r.catchUp.End()
	if r.log.poisoned() { // records the length at which the next opening must truncate
		r.log.closePoisoned()
	} else if !r.log.memory { // the host keeps or drops a memory log
		r.log.close()
	}
}

// Busy reports whether the replica has work for another turn.
func (r *Replica) Busy() bool {
	return r.wake.pending() || r.leader != nil && r.canStep() && r.leader.Busy()
}

// Pause returns how long the replica may go without a turn if nothing arrives.
func (r *Replica) Pause() time.Duration {
	d := r.repair.Pause()
	if r.due != 0 {
		d = min(d, r.due-r.cluster.cfg.Boot())
	}
	if r.log.retry.err != nil {
		d = min(d, r.log.retry.at.Sub(r.store.clock()))
	}
	if r.leader != nil {
		d = min(d, r.leaderPause(r.leader))
	} else if r.standby.Behind {
		d = min(d, r.standby.Due.Sub(r.store.clock()))
	}
	return max(d, time.Millisecond)
}
