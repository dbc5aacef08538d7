// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

// leaderWatch is what a follower knows about the leader that the catalog names.
type leaderWatch struct {
	name       string // the log's full name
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
