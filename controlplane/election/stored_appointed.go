// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"strings"

	"margay.dev/wire/control"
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
func (v *View) Convert(a control.Assignment) (control.Assignment, bool) {
	if a.Replication == nil || a.Elects() {
		return a, false
	}
	r := *a.Replication
	r.Move = nil
	r.Successor = ""
	if r.Learner != "" { // it deletes its copy only after a leader has adopted the set without it
		retire(&r, r.Learner)
	}
	r.Copies = v.firstCopies(r.Members, a.Generation, r.Version)
	a.Replication = &r
	if isSingle(&r) { // its move had yet to begin, and a shard with one copy needs no election
		a = a.Collapse()
	}
	return a, true
}

// firstCopies returns a copy for each member, on the disk that its broker has registered. A restored broker
// has none until it first registers, and the coordinator then fills it in.
func (v *View) firstCopies(members []string, generation, version uint64) (copies []control.Copy) {
	for _, m := range members {
		copies = append(copies, control.Copy{Node: m, Disk: v.registered[m].Disk, Generation: generation, Version: version})
	}
	slices.SortFunc(copies, func(x, y control.Copy) int { return strings.Compare(x.Node, y.Node) })
	return copies
}
