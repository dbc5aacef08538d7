// SPDX-License-Identifier: Apache-2.0

package clusterstate

import "cmp"

// leaderWatch is what the cluster knows about the leader of a member's shard.
type leaderWatch struct {
	name      string // the log's full name
	serving   bool   // this replica leads, and its opening has committed
	leader    string
	successor string
	alone     bool // the set has one member
}

func (w *leaderWatch) update(role Role) {
	a := role.Assignment
	w.serving = role.Serving
	w.leader = a.Leader
	w.successor = cmp.Or(role.Successor, a.Replication.Successor)
	w.alone = len(a.Replication.Members) == 1
}
