// SPDX-License-Identifier: Apache-2.0

package host

import (
	"maps"
	"slices"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// This file implements [replica.Elector], and tells replicas which leaders are alive. Liveness is
// tracked per broker, so an idle shard needs no timer and no message.

// fitness is this broker's state as its replicas last saw it.
type fitness struct {
	unfit, leaving, hasTime bool
	hasStore, storeLost     bool // neither is set while the store is in doubt
}

// Store implements [replica.Elector].
func (e replicaEnv) Store(record replica.Record) error {
	r, a := e.r, record.Assignment
	if a.Leader == r.node {
		r.active.Store(true) // the replay that follows may take long
	}
	if err := r.cluster.storeRecord(r.Ref, record); err != nil {
		return r.log.check(err)
	}
	if r.leader != nil && r.leader.lease.generation == a.Generation {
		r.leader.lease.setReplicas(a.Expand().Replication) // the lease of the old set ends at once
	}
	return nil
}

// Broker implements [replica.Elector].
func (e replicaEnv) Broker(node string) replica.Broker {
	c, r := e.c, e.r
	c.mu.Lock()
	defer c.mu.Unlock()
	if node == r.node {
		return replica.Broker{
			Unfit: c.self.unfit, Leaving: c.self.leaving, NotReady: !c.mayCampaign(r),
			Damaged:    r.log.damaged != nil || r.log.flaw.Load() != nil,
			LacksStore: r.settings.Tiered && !c.self.hasStore,
			LostStore:  r.settings.Tiered && c.self.storeLost,
			SlowLinks:  c.links.judge.Slow(),
		}
	}
	if p := c.peers.Peer(node); p != nil {
		peer := p.Status()
		peer.LacksStore = r.settings.Tiered && p.LacksStore()
		return peer
	}
	return replica.Broker{}
}

// mayCampaign reports whether the broker has a time by which to lead. The wait for other clocks
// begins only once r could win, so that a broker that starts in isolation does not settle for its
// own. The caller holds mu.
func (c *Cluster) mayCampaign(r *Replica) bool {
	if c.self.hasTime {
		return true
	}
	set, connected := r.given.assigned.Replication, 1
	for _, node := range set.Members {
		if c.peers.Outbound(node) != nil {
			connected++
		}
	}
	if connected < set.Majority() {
		return false
	}
	c.needsTime = true
	return c.time.HasTime()
}

// reviewFitness wakes the replicas if this broker's fitness has changed. The caller holds mu.
func (c *Cluster) reviewFitness() {
	access := c.storeAccess()
	next := fitness{
		hasStore:  access == brokerapi.StoreUsable,
		storeLost: access == brokerapi.StoreLost,
		leaving:   c.stopping || c.time.Wrong(),
		hasTime:   c.time.Known() || c.needsTime && c.time.HasTime(),
	}
	diskFails := c.space.KnownFull() || c.ticks < c.unfitUntil || c.disk.Failing()
	diskStalls := c.pace.Hung() || c.disk.Slow()
	next.unfit = next.leaving || diskFails || diskStalls || c.links.judge.Slow()
	if next != c.self {
		c.self = next
		c.wakeElectors()
	}
}

// wakeElectors wakes the replicas that elect their leader. Package peersession also calls it, through
// [localBroker], if a peer's liveness changes. The caller holds mu.
func (c *Cluster) wakeElectors() {
	for _, r := range c.replicas {
		if r.watch.elects {
			r.wake.signal()
		}
	}
}

// resignAbandoned tells the members of a shard that this process is its leader and does not work:
// the replica has stalled, or has not led it for two calls in a row. The process still sends pings, so
// they would otherwise wait forever. The caller holds mu.
func (c *Cluster) resignAbandoned() {
	before := c.abandoned
	c.abandoned = map[Ref]bool{}
	for ref, a := range c.known {
		if !c.isLeaderOf(a) {
			continue
		}
		if r := c.replicas[ref]; r == nil || !r.active.Load() || r.stalledIn.Load() == a.Generation {
			c.abandoned[ref] = true
		}
	}
	for _, ref := range slices.SortedFunc(maps.Keys(c.abandoned), compareRefs) {
		if before[ref] {
			c.sendResign(c.known[ref])
		}
	}
}

// sendResign reports to the members that the leader of an assignment does not work. If a message is
// lost, [Cluster.resignAbandoned] repeats it. The caller holds mu.
func (c *Cluster) sendResign(a control.Assignment) {
	for _, node := range a.Replication.Members {
		if s := c.peers.Outbound(node); s != nil {
			s.Send(&replica.Message{Kind: replica.Resign, Shard: a.Ref(), Generation: a.Generation})
		}
	}
}

// Observe implements [replica.Observer].
func (e replicaEnv) Observe(event replica.Event) {
	r := e.r
	// A member that is cut off from the leader polls every second, for as long as that lasts.
	if event.Kind == replica.DeclinedPoll {
		if slices.Contains(r.declined, event) {
			return
		}
		r.declined = slices.DeleteFunc(r.declined, func(old replica.Event) bool { return old.Peer == event.Peer })
		r.declined = append(r.declined, event)
	}
	r.roles.Add(r.Ref, r.settings.FullName(), event)
}
