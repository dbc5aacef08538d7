// SPDX-License-Identifier: Apache-2.0

// Package placement chooses the brokers that hold each shard. [Place] places a new log by rendezvous
// hashing with bounded loads. [Plan] chooses the moves that heal, drain and rebalance a cluster. Both
// are pure, and their results do not depend on the order of the nodes.
package placement

import (
	"cmp"
	"hash/fnv"
	"slices"

	"margay.dev/wire/batch"
)

// Node is a broker and its current load.
type Node struct {
	ID, Rack string
	// Down and Unfit nodes are used only if there are too few others, unfit ones first.
	Down, Unfit   bool
	Leads, Copies int
	// LogLeads and LogCopies count the node's part of a log that gets more shards.
	LogLeads, LogCopies int
	// LeadsFirst marks the nodes in the log's leader rack.
	LeadsFirst bool
	// Overfull nodes get a copy only if no other node spreads the shard over as many racks.
	Overfull bool
}

type candidate struct {
	Node
	seed      uint64 // hash of the log and the node
	score     uint64 // rendezvous score for the current shard
	logLeads  int    // shards of this log that the node leads
	logCopies int    // shards of this log that it holds, including all that it leads
	inRack    int    // members of the current shard in the node's rack
	chosen    bool   // the node is a member of the current shard
}

// Place returns the replica set of each new shard, with the leader first. There must be at least as
// many nodes as replicas.
//
// Among healthy nodes, the numbers of the log's leaders differ by at most one, and each set spans
// as many racks as possible. Within those rules, followers go to the nodes with the fewest copies of
// the log, and then avoid those that hold a tenth more copies than the average.
// [Node.LeadsFirst] and [Node.Overfull] take precedence over even numbers.
func Place(nodes []Node, log batch.LogID, shards, replicas int) [][]string {
	all := make([]*candidate, len(nodes))
	copies := 0
	for i, n := range nodes {
		h := fnv.New64a()
		_, _ = h.Write(append(log[:], n.ID...)) // never fails
		all[i] = &candidate{Node: n, seed: h.Sum64(), logLeads: n.LogLeads, logCopies: n.LogCopies}
		all[i].Overfull = n.Overfull && replicas < len(nodes) // otherwise it gets every copy anyway
		copies += n.Copies
	}
	sets := make([][]string, shards)
	// All leaders come first, so that the followers can even out the copies around them.
	leaders := make([]*candidate, shards)
	for shard := range leaders {
		startShard(all, shard)
		leader := slices.MinFunc(all, asLeader)
		leader.logLeads++
		leader.logCopies++
		leader.Leads++
		leaders[shard] = leader
	}
	for shard, leader := range leaders {
		startShard(all, shard)
		copies += replicas
		bound := copies * 11 / (10 * len(all))
		set := []string{choose(all, leader)}
		for len(set) < replicas {
			next := slices.MinFunc(all, func(a, b *candidate) int { return asFollower(a, b, bound) })
			next.logCopies++
			set = append(set, choose(all, next))
		}
		sets[shard] = set
	}
	return sets
}

func startShard(all []*candidate, shard int) {
	for _, c := range all {
		c.score, c.inRack, c.chosen = mix(c.seed+uint64(shard)), 0, false
	}
}

func choose(all []*candidate, member *candidate) string {
	member.chosen = true
	member.Copies++
	for _, c := range all {
		if c.Rack != "" && c.Rack == member.Rack {
			c.inRack++
		}
	}
	return member.ID
}

func asLeader(a, b *candidate) int {
	return cmp.Or(
		a.tier()-b.tier(), trueLast(b.LeadsFirst, a.LeadsFirst), trueLast(a.Overfull, b.Overfull),
		a.logLeads-b.logLeads, a.Leads-b.Leads, cmp.Compare(b.score, a.score),
	)
}

func asFollower(a, b *candidate, bound int) int {
	overload := max(a.Copies, bound) - max(b.Copies, bound)
	return cmp.Or(
		a.tier()-b.tier(), a.inRack-b.inRack, trueLast(a.Overfull, b.Overfull),
		a.logCopies-b.logCopies, overload, cmp.Compare(b.score, a.score),
	)
}

// trueLast orders false before true.
func trueLast(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

func (c *candidate) tier() int {
	switch {
	case c.chosen:
		return 3
	case c.Down:
		return 2
	case c.Unfit:
		return 1
	}
	return 0
}

// mix is the SplitMix64 finalizer.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
