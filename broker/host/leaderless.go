// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"slices"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

// leaderlessTicks is the interval between searches for shards whose leader does not lead.
const leaderlessTicks = 10

// leaderWatch is what a follower knows about the leader that the catalog names.
type leaderWatch struct {
	name       string // of the log
	serving    bool   // this replica leads, and its opening has committed
	leader     string
	successor  string
	elects     bool // the replicas elect the leader, and so need no report
	alone      bool // the set has one member
	generation uint64
	following  replica.Session
	misses     int // consecutive searches that found the leader absent
}

func (w *leaderWatch) update(a control.Assignment, following replica.Session, successor string) {
	if a.Generation != w.generation {
		w.misses = 0
	}
	w.leader, w.generation, w.following = a.Leader, a.Generation, following
	w.successor, w.alone, w.elects = cmp.Or(successor, a.Replication.Successor), len(a.Replication.Members) == 1, a.Elects()
}

// findLeaderless lists the shards whose leader is connected but has not replicated to this broker
// for two seconds. That leader may be unable to reach the control plane, and so unable to resign.
// The caller holds mu.
func (c *Cluster) findLeaderless() {
	c.leaderless = nil
	for ref, r := range c.replicas {
		w := &r.watch
		p := c.peers.Peer(w.leader)
		if w.elects || p == nil || p.Inbound() == nil || p.Inbound().ID() == w.following {
			w.misses = 0
			continue
		}
		w.misses++
		if w.misses > 2 {
			c.leaderless = append(c.leaderless, control.Resignation{Shard: ref, Generation: w.generation})
		}
	}
	slices.SortFunc(c.leaderless, func(a, b control.Resignation) int { return compareRefs(a.Shard, b.Shard) })
}
