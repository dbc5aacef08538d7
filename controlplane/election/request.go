// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"time"

	"margay.dev/wire/control"
)

// Start gives a shard a new goal, which [View.Decide] then works towards. Any goal is safe at any
// time, also in place of an earlier one: to cancel a move, start one to its From. To rebuild a lost
// member on the same broker, keep that broker in to.
//
// The brokers in to must be distinct, and leader must be one of them or empty. A shard with one copy
// must have a leader. It becomes a replica set of one, which takes an election.
func Start(a control.Assignment, to []string, leader, reason string) control.Assignment {
	if a = a.Expand(); a.Replication == nil {
		a.Replication = &control.Replication{Members: []string{a.Leader}}
		a = Open(a, a.Generation)
	}
	r := *a.Replication
	move := &control.Move{From: r.Members, To: slices.Sorted(slices.Values(to)), Leader: leader, Reason: reason}
	if r.Move != nil {
		move.From = r.Move.From
	}
	r.Move, a.Replication = move, &r
	return a
}

// Force makes node the only member and opens an election for it. Acknowledged records that its copy
// lacks are lost; without a copy, the shard restarts empty. The caller must be sure that no majority
// of the old set still serves the shard, and calls [Start] to restore the number of copies.
//
// If the shard's replicas elect its leader, prefer [View.Force], which knows the brokers' disks.
func Force(a control.Assignment, node string) control.Assignment {
	if a = a.Expand(); a.Elects() {
		return forceOnto(a, node, a.Replication.Copy(node).Disk, a.Generation+forcedSkip)
	}
	return Open(abandonOthers(a, node), a.Generation)
}

// forcedSkip is how far a forced generation is above every known one. The abandoned replicas may
// still elect leaders, and must not reach it before they hear of it.
const forcedSkip = 1 << 20

// Force is like the function [Force], and returns an assignment with which the replicas elect the
// leader. Its generation is at least now in microseconds, and so is also above those of forced
// promotions that a restored catalog has forgotten.
func (v *View) Force(a control.Assignment, node string, now time.Time) control.Assignment {
	a = v.Latest(a).Expand()
	known := max(a.Generation, v.highestWritten(a))
	return forceOnto(a, node, v.registered[node].Disk, max(known+forcedSkip, uint64(max(now.UnixMicro(), 0))))
}

// ForceAt is like [View.Force] at a given generation, which must be as far above all others.
func (v *View) ForceAt(a control.Assignment, node string, generation uint64) control.Assignment {
	return forceOnto(v.Latest(a).Expand(), node, v.registered[node].Disk, generation)
}

func forceOnto(a control.Assignment, node, disk string, generation uint64) control.Assignment {
	a = abandonOthers(a, node)
	a.Leader, a.Generation = "", generation
	a.Replication.Copies = []control.Copy{{Node: node, Disk: disk, Generation: generation, Version: a.Replication.Version}}
	return a
}

func abandonOthers(a control.Assignment, node string) control.Assignment {
	r := control.Replication{Members: []string{a.Leader}}
	if a.Replication != nil {
		r = *a.Replication
	}
	for _, m := range slices.Concat(r.Members, r.Retired, []string{r.Learner}) {
		if m != "" {
			r.Abandoned = with(r.Abandoned, m)
		}
	}
	others := without(r.Abandoned, node)
	a.Replication = &control.Replication{
		Members: []string{node}, Version: r.Version + 1, Changing: true, Forced: true, Retired: others, Abandoned: others,
	}
	return a
}

// Forget stops waiting for a broker that has left the cluster to delete its retired copy. It reports
// whether the assignment changed.
func Forget(a control.Assignment, node string) (control.Assignment, bool) {
	if a.Replication == nil || !slices.Contains(a.Replication.Retired, node) {
		return a, false
	}
	r := *a.Replication
	r.Retired, r.Abandoned = without(r.Retired, node), without(r.Abandoned, node)
	a.Replication = &r
	return collapse(a), true
}

// highestWritten returns the latest generation that a voter holds a batch of. It reaches the
// generation of an open election only if the catalog was restored from a backup.
func (v *View) highestWritten(a control.Assignment) (generation uint64) {
	for _, x := range v.reports[a.Ref()].votes {
		generation = max(generation, x.report.Position.Generation)
	}
	return generation
}
