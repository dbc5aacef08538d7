// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"cmp"

	"margay.dev/broker/replica"
)

// leaderWatch is what the cluster knows about the leader of a member's shard.
type leaderWatch struct {
	name       string // the log's full name
	serving    bool   // this replica leads, and its opening has committed
	leader     string
	successor  string
	elects     bool // the replicas elect the leader, so its absence is not reported to the control plane
	alone      bool // the set has one member
	generation uint64
	following  replica.Session
	misses     int // consecutive searches that found the leader absent
}

func (w *leaderWatch) update(role Role) {
	a := role.Assignment
	if a.Generation != w.generation {
		w.misses = 0
	}
	w.serving = role.Serving
	w.leader = a.Leader
	w.successor = cmp.Or(role.Successor, a.Replication.Successor)
	w.elects = a.Elects()
	w.alone = len(a.Replication.Members) == 1
	w.generation = a.Generation
	w.following = role.Following
}
