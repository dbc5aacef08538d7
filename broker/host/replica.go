// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Replica is this broker's copy of a replicated shard. It lives as long as the broker is a member or
// the learner, and owns the log. While it leads, it also runs a [Shard] on its goroutine; that
// Shard is discarded when the generation ends.
type Replica struct {
	Ref        Ref
	host       *Host
	wake       chan struct{}
	leading    atomic.Uint64 // the generation that it leads, or zero
	generation atomic.Uint64 // the highest that it has seen
	stalledIn  atomic.Uint64 // a generation that it must stop leading; see [Cluster.depose]
	active     atomic.Bool   // it leads, or is preparing to
	granted    atomic.Bool   // a congested session may be waiting for it to send

	// Guarded by Cluster.mu.
	watch leaderWatch
	shown Copy

	mu     sync.Mutex
	next   *assignment // the latest from the catalog
	inbox  []received  // bounded by the transport
	closed *code.Error

	// Owned by the goroutine.
	given      assignment // the last passed to the core
	assignment            // what the core acts on, which may be newer
	successor  string     // to which the leader is handing over
	core       *replica.Core
	env        replica.Env
	log        replicaLog
	leader     *leadership
	standby    standby
	healing
	due      time.Duration // when the core must advance; zero if it waits for events
	reported replicaStatus
	declined []replica.Event // the last logged for each peer
}

// assignment is the catalog's view of a replicated shard.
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

func (h *Host) startReplica(s *slot, l *control.Log, a control.Assignment) {
	c := h.cfg.Cluster
	r := &Replica{Ref: a.Ref(), host: h, wake: make(chan struct{}, 1)}
	r.log.host, r.log.ref, r.log.opts = h, r.Ref, h.logOptions(r.Ref, l)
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
	r.active.Store(true) // opening the log may take long
	r.watch.elects, r.watch.name = a.Elects(), l.FullName()
	r.log.watch = h.disk.NewWatch(r.Ref)
	r.generation.Store(max(r.core.Generation(), a.Generation))
	r.assign(l, a)
	*s = slot{replica: r}
	c.mu.Lock()
	c.replicas[r.Ref] = r
	c.mu.Unlock()
	if h.stepped == nil {
		h.spawn(func() func() {
			r.run()
			return func() { h.reapReplica(r) }
		})
	}
}

// reapReplica removes a replica whose goroutine has returned. The shard may reopen with one copy.
func (h *Host) reapReplica(r *Replica) {
	*h.slots[r.Ref], h.catalog.dirty[r.Ref.Log] = slot{kept: r.log.disk, retry: retryOpen{cut: r.log.retry.cut}}, true
}

func (r *Replica) assign(l *control.Log, a control.Assignment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if next := (assignment{l, a}); r.next == nil || *r.next != next {
		r.next = &next
		signal(r.wake)
	}
}

func (r *Replica) receive(in received) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed == nil {
		r.inbox = append(r.inbox, in)
		signal(r.wake)
	}
	return r.closed == nil
}

func (r *Replica) close(why *code.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = cmp.Or(r.closed, why)
	signal(r.wake)
}

func (r *Replica) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for !r.turn() {
		if !r.Busy() {
			timer.Reset(r.Pause())
			select {
			case <-r.wake:
			case <-timer.C:
			}
		}
		runtime.Gosched() // let runnable senders join this round's write and flush
	}
}

// turn runs one iteration of the replica's loop and reports whether it was the last.
func (r *Replica) turn() (ended bool) {
	r.log.watch.BeginTurn()
	defer func() { r.log.watch.EndTurn(ended) }()
	select {
	case <-r.wake:
	default:
	}
	r.mu.Lock()
	next, inbox, closed := *r.next, r.inbox, r.closed
	r.inbox = nil
	r.mu.Unlock()
	if closed != nil {
		r.finish(inbox, closed)
		return true
	}
	if next != r.given {
		r.reassign(next)
	}
	r.log.openIfDue()
	r.checkLog()
	now := r.host.cfg.Cluster.cfg.Boot()
	for _, in := range inbox {
		if !r.receiveRepair(now, in.from.Peer, in.message) {
			r.core.Receive(now, r.env, in.from, in.message)
		}
		in.release()
	}
	r.advance(r.core.Advance)
	if r.log.startsLate && r.core.CaughtUp() {
		r.log.recheckStart()
	}
	if r.leader != nil {
		r.lead()
	} else if r.settings.Keep == control.KeepNewest {
		r.standby.catchUp(&r.log, r.core.Mark())
	}
	r.advanceCheck()
	r.checkLog()
	r.report()
	return false
}

// lead runs one turn of the shard that the replica leads.
func (r *Replica) lead() {
	if r.stalledIn.Load() == r.leader.generation {
		// Its broker has resigned for it. Further probes would keep the followers from electing.
		r.core.Fail(r.env, "its disk stalled")
		signal(r.wake)
		return
	}
	r.successor = r.core.Successor(r.env)
	switch reason, successor := r.leader.turn(r.successor); {
	case successor != "":
		r.core.HandOver(r.env, successor, reason)
	case reason != "":
		r.core.Fail(r.env, reason)
	default:
		return
	}
	if r.assigned.Elects() {
		signal(r.wake) // to take part in the election
	}
}

func (r *Replica) reassign(next assignment) {
	old := r.settings
	r.given, r.settings = next, next.settings
	r.core.Assign(r.env, next.assigned)
	r.followCore()
	if r.leader != nil && !r.leader.shard.update(old, next.settings) {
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
	r.log.alone = slices.Equal(a.Replication.Members, []string{r.host.cfg.Node})
	if r.leader != nil {
		r.leader.setReplicas(a.Replication)
	}
}

// advance runs [replica.Core.Advance] or [replica.Core.Ship].
func (r *Replica) advance(step func(time.Duration, replica.Env) time.Duration) {
	c := r.host.cfg.Cluster
	if r.granted.Load() {
		defer c.returnGrants(r)
	}
	r.due = step(c.cfg.Boot(), r.env)
	r.followCore()
}

// startLeading replays the log into a new shard and writes the opening batch.
func (r *Replica) startLeading(generation uint64) error {
	r.followCore()
	l, err := newLeadership(r, generation)
	if err != nil {
		return err
	}
	r.leading.Store(generation)
	if err := l.open(&r.standby); err != nil {
		r.leading.Store(0)
		return err
	}
	r.leader = l
	r.host.metrics.promotions.Inc()
	return nil
}

func (r *Replica) stopLeading() {
	l := r.leader
	r.leader = nil
	r.leading.Store(0)
	if r.standby = l.stop(); r.standby.next > r.core.Mark() { // with weak acks, the index holds batches that may be truncated
		r.standby = standby{}
	}
	if r.standby.index != nil {
		r.standby.count(r.host)
	}
}

// ship sends the leader's log to the followers. The batches in fresh were just appended, and are
// not read back.
func (r *Replica) ship(fresh []batch.Batch) {
	r.log.recent = fresh
	r.advance(r.core.Ship)
	r.log.recent = nil
	if r.log.alone {
		signal(r.wake) // no acknowledgement will arrive
	}
}

// checkLog takes the replica out of its role if its log is damaged or a flush has failed.
func (r *Replica) checkLog() {
	r.advanceRepair()
	if err := r.log.damaged; err != nil && !r.log.alone && !r.awaitsRepair() { // the only copy waits for an operator
		r.core.Lose(r.env, r.host.faultText(err))
	} else if r.log.poisoned() {
		r.core.Fail(r.env, errFlushFailed.Error())
		r.log.closePoisoned()
	}
}

// report publishes the replica's state to the heartbeat and to the host's loop.
func (r *Replica) report() {
	h := r.host
	var hb control.Heartbeat
	r.core.Report(&hb)
	r.reportDamage(&hb)
	r.followCore()
	r.active.Store(r.leader != nil)
	if r.assigned.Leader != h.cfg.Node {
		r.successor = ""
	}
	h.cfg.Cluster.setReport(r, &hb)
	r.generation.Store(max(r.core.Generation(), r.log.State().End.Generation))

	status := replicaStatus{serving: r.leader.served(), lost: r.core.Lost()}
	if err := cmp.Or(r.log.damaged, r.log.retry.err); err != nil {
		status.waiting = h.faultText(err)
	}
	if status == r.reported {
		return
	}
	if status.lost != r.reported.lost {
		r.log.opts.Logger.Error("this copy of the shard is damaged and leaves the replica set", "shard", r.Ref.Shard, "reason", status.lost)
	}
	r.reported = status
	h.inLoop(func() {
		s := h.slots[r.Ref]
		s.shard, s.waiting, h.catalog.dirty[r.Ref.Log] = status.serving, status.waiting, true
		if status.lost != "" {
			s.damaged = errors.New(status.lost)
		}
	})
}

func (r *Replica) finish(inbox []received, why *code.Error) {
	if r.leader != nil {
		r.leader.close(why)
	}
	r.core.Fail(r.env, why.Message)
	c := r.host.cfg.Cluster
	c.mu.Lock()
	delete(c.replicas, r.Ref)
	delete(c.reports, r.Ref)
	c.mu.Unlock()
	for _, in := range inbox {
		in.release()
	}
	r.standby.take(r.host)
	r.repair.closeJob()
	if r.log.poisoned() {
		r.log.closePoisoned()
	} else if !r.log.memory { // the host keeps or drops a memory log
		r.log.close()
	}
}

// Busy reports whether the replica has work for another turn.
func (r *Replica) Busy() bool {
	return len(r.wake) > 0 || r.leader != nil && r.leader.busy()
}

// Pause returns how long the replica may go without a turn if nothing arrives.
func (r *Replica) Pause() time.Duration {
	d := r.repairPause()
	if r.due != 0 {
		d = min(d, r.due-r.host.cfg.Cluster.cfg.Boot())
	}
	if r.log.retry.err != nil {
		d = min(d, r.log.retry.at.Sub(r.host.cfg.Clock()))
	}
	if r.leader != nil {
		d = min(d, r.leader.pause())
	} else if r.standby.behind {
		d = min(d, r.standby.due.Sub(r.host.cfg.Clock()))
	}
	return max(d, time.Millisecond)
}
