// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"

	"margay.dev/internal/brokerapi"
)

// This file reads appointed replica sets: those without Copies, whose leader the control plane named.
// Releases before 0.7 stored only those, and releases up to 0.13 stored them at format version 1.
// Release 0.13 also creates one at any version, if a shard moves before its [View.Switch].

// Convert returns an appointed replica set as one whose replicas elect the leader. It reports false, and
// returns a, for any other assignment. It needs only the view's nodes, and no heartbeat.
//
// a must be the catalog's assignment. An appointed leader changed its set without the followers storing
// that, so a majority of a replaced set may still have saved it, and could elect a leader in it.
//
// The members, the losses and the generation stay as they are, so no committed record is lost:
//
//   - Every committed record is on a majority that overlaps each majority of these members. If Changing
//     is set, it stays set until an elected leader has adopted them.
//   - A vote in an open election was a durable promise, and a campaign goes above its voters' promises.
//     It also goes above the assignment's generation, which a named leader may have begun.
//   - A copy is tied to the disk that its broker has registered. If the broker was wiped before that, it
//     is among the lost members. If it has been wiped since, it finds another disk in the assignment.
//
// The move is cancelled and the learner is retired. The planner starts a move again if one is needed.
func (v *View) Convert(a brokerapi.Assignment) (brokerapi.Assignment, bool) {
	if a.Replication == nil || a.Elects() {
		return a, false
	}
	r := *a.Replication
	r.Move = nil
	r.Successor = ""
	if r.Learner != "" { // it deletes its copy only after a leader has adopted the set without it
		retire(&r, r.Learner)
	}
	for _, m := range slices.Sorted(slices.Values(r.Members)) {
		r.Copies = append(r.Copies, v.firstCopy(m, a.Generation, r.Version))
	}
	a.Replication = &r
	if isSingle(&r) { // its move had yet to begin, and a shard with one copy needs no election
		a = a.Collapse()
	}
	return a, true
}

// Supersedes reports whether an assignment from a broker's snapshot, whose replicas do not elect, is later
// than the one in a restored catalog. [Merge] cannot tell, because the catalog's has been converted, and
// would therefore win even with a replica set that has since been replaced.
func Supersedes(seen, stored brokerapi.Assignment) bool {
	switch {
	case seen.Generation != stored.Generation:
		return seen.Generation > stored.Generation
	case stored.Replication == nil:
		return false
	case seen.Replication == nil: // a set may shrink to one copy within a generation, but never grow from it
		return len(stored.Replication.Members) > 1
	}
	return seen.Replication.Version > stored.Replication.Version
}
