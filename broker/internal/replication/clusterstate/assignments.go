// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"maps"
	"slices"

	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	// maxReported bounds the assignments in one heartbeat. If there are more, they are sent round-robin.
	maxReported = 256
	// forcedGap is the least by which a forced promotion raises the generation.
	forcedGap = 1 << 20
)

// assignments holds the newest assignment of each shard. One spreads in these steps:
//
//  1. The leader stores it in its promise file, and announces it to every broker.
//  2. Each broker merges it into known and wakes its host's loop.
//  3. The loop merges known with the catalog, starts or stops replicas, and swaps the routing map.
//  4. The shard's holders repeat it in their heartbeats until the catalog has it.
//
// A candidate has no assignment of its own, so its generation never reaches a routing map.
// [Cluster.mu] guards the fields.
type assignments struct {
	known      map[Ref]brokerapi.Assignment
	unmerged   map[Ref]bool                 // shards whose assignment has changed since the host's loop last merged them
	unreported map[Ref]brokerapi.Assignment // assignments to report, for shards whose copy this broker holds or has lost
	reported   int                          // index of the next assignment to report
}

// loadAssignments starts from the records in the promise file.
func (c *Cluster) loadAssignments() {
	c.assignments = assignments{known: map[Ref]brokerapi.Assignment{}, unmerged: map[Ref]bool{}, unreported: map[Ref]brokerapi.Assignment{}}
	for ref, e := range c.promises.All() {
		if e.Assignment.Elects() {
			c.known[ref] = e.Assignment
		}
	}
}

// learn merges an assignment into known, announces it if that is this broker's task, and reports
// whether it was news. The caller holds mu.
func (c *Cluster) learn(a brokerapi.Assignment) bool {
	ref := a.Ref()
	old := c.known[ref]
	merged, changed := old.Merge(a)
	if !changed {
		return false
	}
	c.known[ref] = merged.WithoutPlan()
	// Everyone relays a forced promotion, because the old majority may be unable to reach its leader.
	forced := isForced(merged) || merged.Generation >= old.Generation+forcedGap
	if merged.Compare(old) > 0 && (forced || merged.Leader == c.Node) {
		for _, p := range c.peers.Sorted() {
			p.Outbound().Announce(ref)
		}
	}
	return true
}

func isForced(a brokerapi.Assignment) bool { return a.Replication != nil && a.Replication.Forced }

// hear is learn for an assignment that the host's loop has not seen. The caller holds mu.
func (c *Cluster) hear(a brokerapi.Assignment) {
	isNews := c.learn(a)
	if isNews {
		c.unmerged[a.Ref()] = true
		c.wakeHost()
	}
}

// wakeHost makes the host's loop run. The caller holds mu.
func (c *Cluster) wakeHost() {
	if c.Runner.Simulated() && len(c.Woken) == 0 {
		c.Runner.Start(nil, func() {}) // the loop runs after each job
	}
	wait.Signal(c.Woken)
}

// toAnnounce returns the shards whose assignments a new session needs, in order. The caller holds mu.
func (c *Cluster) toAnnounce() (refs []Ref) {
	for ref, a := range c.known {
		if a.Leader == c.Node || isForced(a) {
			refs = append(refs, ref)
		}
	}
	slices.SortFunc(refs, brokerapi.CompareShards)
	return refs
}

// receiveAssignment handles the assignment in a peer's message. The caller holds mu.
func (c *Cluster) receiveAssignment(from *peersession.Peer, m *replica.Message) {
	if m.Election == nil || !m.Election.Assignment.Elects() {
		return
	}
	a := m.Election.Assignment
	c.hear(a)
	if m.Kind == replica.Announce && a.Generation < c.known[m.Shard].Generation {
		from.Outbound().Announce(m.Shard) // the peer may believe that it still leads
	}
}

// Catalog is the host's copy of the catalog. Its methods must not block or call the [Cluster].
type Catalog interface {
	// Listed returns a shard's assignment as the control plane lists it, if its log is live.
	Listed(ref Ref) (a brokerapi.Assignment, ok bool)
	// SetMerged records the newest assignment of a shard that is listed.
	SetMerged(ref Ref, a brokerapi.Assignment)
}

// MergeAssignments is step 3 of [assignments]. It merges those of the shards that have changed in the
// catalog, and those that the cluster has heard of since the last call.
func (c *Cluster) MergeAssignments(catalog Catalog, changed []Ref) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.Woken: // this call covers whatever has woken the host
	default:
	}
	changed = append(changed, slices.SortedFunc(maps.Keys(c.unmerged), brokerapi.CompareShards)...)
	clear(c.unmerged)
	for _, ref := range changed {
		listed, ok := catalog.Listed(ref)
		if !ok {
			continue // it is merged when the catalog lists it
		}
		merged, ahead := listed.Merge(c.known[ref])
		catalog.SetMerged(ref, merged)
		c.learn(listed)
		if ahead && c.holdsOrLost(merged) {
			c.unreported[ref] = c.known[ref]
			wait.Signal(c.changed)
			continue
		}
		_, wasUnreported := c.unreported[ref]
		delete(c.unreported, ref)
		if wasUnreported && len(c.unreported) > 0 { // the rest may not have fitted into the last heartbeat
			wait.Signal(c.changed)
		}
	}
}

// holdsOrLost reports whether this broker has a record of a shard, or is listed as having lost its copy.
// A wiped broker has no record, but may be the only one that knows of its loss.
func (c *Cluster) holdsOrLost(a brokerapi.Assignment) bool {
	return c.promises.Get(a.Ref()).Assignment.Elects() || slices.Contains(a.Expand().Replication.Lost, c.Node)
}

// ForgetAssignments drops what is known about the shards of a log that is not in the catalog.
func (c *Cluster) ForgetAssignments(id batch.LogID, shards int, deleted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range shards {
		ref := Ref{Log: id, Shard: uint32(i)}
		delete(c.unreported, ref)
		if deleted { // a log that is merely missing may return
			delete(c.known, ref)
		}
	}
}

// reportAssignments returns the assignments for a heartbeat. The caller holds mu.
func (c *Cluster) reportAssignments() (all []brokerapi.Assignment) {
	refs := slices.SortedFunc(maps.Keys(c.unreported), brokerapi.CompareShards)
	if len(refs) <= maxReported {
		c.reported = 0
	}
	for range min(len(refs), maxReported) {
		c.reported %= len(refs)
		all = append(all, c.unreported[refs[c.reported]])
		c.reported++
	}
	return all
}
