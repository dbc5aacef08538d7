// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"maps"
	"slices"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// This file tells the members which brokers are alive and fit to lead. Liveness is tracked per broker,
// so an idle shard needs no timer and no message.

// fitness is this broker's state as its replicas last saw it.
type fitness struct {
	unfit     bool // the broker should lead only if no other can
	leaving   bool // the broker should hand over the shards that it leads
	hasTime   bool // the broker has a time by which to lead
	hasStore  bool // the broker can use the store of tiered logs
	storeLost bool // the broker has lacked the store for long; with hasStore unset too, the store is in doubt
}

// describedBroker is a result of [Entry.Broker], with its arguments.
type describedBroker struct {
	node    string
	tiered  bool
	version uint64 // version of Cluster.mu at which the result was read
	result  replica.Broker
}

// Broker describes a broker for an election of the member's shard. set is the shard's replica set. Only the
// replica calls it, and asks about its leader in every turn.
func (e *Entry) Broker(node string, set *brokerapi.Replication, tiered bool) replica.Broker {
	c, last := e.cluster, &e.described
	if last.node == node && last.tiered == tiered && c.mu.Unchanged(last.version) {
		return last.result
	}
	version := c.mu.LockToRead() // mayCampaign sets needsTime, on which no remembered result depends
	defer c.mu.Unlock()
	result := c.describe(node, set, tiered)
	if c.self.hasTime { // otherwise the result also depends on set and on the clocks
		*last = describedBroker{node: node, tiered: tiered, version: version, result: result}
	}
	return result
}

// describe computes the result of [Entry.Broker]. The caller holds mu.
func (c *Cluster) describe(node string, set *brokerapi.Replication, tiered bool) replica.Broker {
	if node == c.Node {
		return replica.Broker{
			Unfit: c.self.unfit, Leaving: c.self.leaving, NotReady: !c.mayCampaign(set),
			LacksStore: tiered && !c.self.hasStore,
			LostStore:  tiered && c.self.storeLost,
			SlowLinks:  c.links.judge.Slow(),
		}
	}
	p := c.peers.Peer(node)
	if p == nil {
		return replica.Broker{}
	}
	status := p.Status()
	status.LacksStore = tiered && p.LacksStore()
	return status
}

// mayCampaign reports whether the broker has a time by which to lead. The wait for other clocks
// begins only once it could win in set, so that a broker that starts in isolation does not settle for its
// own. The caller holds mu.
func (c *Cluster) mayCampaign(set *brokerapi.Replication) bool {
	if c.self.hasTime {
		return true
	}
	connected := 1 // this broker
	for _, node := range set.Members {
		if c.peers.Outbound(node) != nil {
			connected++
		}
	}
	if connected < set.Majority() {
		return false
	}
	c.needsTime = true
	return c.Time.HasTime()
}

// reviewFitness wakes the replicas if this broker's fitness has changed. The caller holds mu.
func (c *Cluster) reviewFitness() {
	access := c.StoreAccess()
	next := fitness{
		hasStore:  access == brokerapi.StoreUsable,
		storeLost: access == brokerapi.StoreLost,
		leaving:   c.stopping || c.Time.Wrong(),
		hasTime:   c.Time.Known() || (c.needsTime && c.Time.HasTime()),
	}
	diskFails := c.Space.KnownFull() || c.reviews < c.unfitUntil || c.Disk.Failing()
	diskStalls := c.pace.Hung() || c.Disk.Slow()
	next.unfit = next.leaving || diskFails || diskStalls || c.links.judge.Slow()
	if next != c.self {
		c.self = next
		c.wakeElectors()
	}
}

// wakeElectors wakes the replicas of replicated shards. Package peersession also calls it, through
// [localBroker], if a peer's liveness changes. The caller holds mu.
func (c *Cluster) wakeElectors() {
	for _, entry := range c.entries {
		entry.wake.Signal()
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
		if entry := c.entries[ref]; entry == nil || !entry.active.Load() || entry.stalledIn.Load() == a.Generation {
			c.abandoned[ref] = true
		}
	}
	for _, ref := range slices.SortedFunc(maps.Keys(c.abandoned), brokerapi.CompareShards) {
		if before[ref] {
			c.sendResign(c.known[ref])
		}
	}
}

// sendResign reports to the members that the leader of an assignment does not work. If a message is
// lost, [Cluster.resignAbandoned] repeats it. The caller holds mu.
func (c *Cluster) sendResign(a brokerapi.Assignment) {
	for _, node := range a.Replication.Members {
		if s := c.peers.Outbound(node); s != nil {
			s.SendAfterUnlock(&replica.Message{Kind: replica.Resign, Shard: a.Ref(), Generation: a.Generation})
		}
	}
}

// PeerLacksStore reports whether a live peer cannot use the store of tiered logs.
func (c *Cluster) PeerLacksStore() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.peers.All() {
		if !p.Unreachable() && p.LacksStore() {
			return true
		}
	}
	return false
}
