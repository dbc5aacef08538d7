// SPDX-License-Identifier: Apache-2.0

// Package election holds the control plane's rules for a shard's replica set and leader. The package
// is pure: it reads no clock and does no I/O.
//
// A shard's replicas elect its leader, which then writes the assignment. The control plane follows:
//
//  1. [View.Decide] adopts the newest assignment that a broker reports, and records lost copies.
//  2. If the shard is moving, Decide proposes the next step. The leader applies it, which yields a
//     newer assignment.
//
// The control plane itself writes only a shard's first assignment, with [View.Switch], and forced
// ones, with [View.Force].
//
// The caller must store each decision on the condition that the assignment and the registered nodes
// have not changed.
//
// This package is not an API: it changes freely between releases.
package election

import (
	"cmp"
	"fmt"
	"slices"

	"margay.dev/internal/brokerapi"
)

// Decision is the next state of a shard.
type Decision struct {
	// Assignment is the assignment to store. It equals the input unless Changed is set.
	Assignment brokerapi.Assignment
	Changed    bool
	// Reason explains the change.
	Reason string
	// Blocked is what the shard's move waits for, if it has one.
	Blocked string
}

// Decide returns the next state of a shard in a cluster.
func (v *View) Decide(a brokerapi.Assignment) Decision {
	if v.Latest(a).Elects() {
		return v.follow(a)
	}
	if next, switched := v.Switch(a); switched {
		return Decision{Assignment: next, Changed: true, Reason: "the replicas elect the leader"}
	}
	return Decision{Assignment: a}
}

// Switch returns the first assignment with which a shard's replicas elect its leader. A cluster needs it
// for a new shard, and for one that a single node has led with generations from its catalog.
//
// It returns a and false if they already elect, or if the only copy is lost. Such a shard waits for
// [View.Force].
func (v *View) Switch(a brokerapi.Assignment) (brokerapi.Assignment, bool) {
	switch {
	case a.Replication != nil:
		return v.Convert(a)
	case a.Elects() || a.Leader == "":
		return a, false
	}
	a.Single = brokerapi.SingleCopy{Copy: v.firstCopy(a.Leader, a.Generation, 0)}
	return a, true
}

// firstCopy returns a copy on the disk that its broker has registered. A broker that was restored, or has
// founded the cluster, has no disk until it first registers. The coordinator then fills it in.
func (v *View) firstCopy(node string, generation, version uint64) brokerapi.Copy {
	return brokerapi.Copy{Node: node, Disk: v.registered[node].Disk, Generation: generation, Version: version}
}

// applyLosses records the losses that brokers report, and describes each.
func (v *View) applyLosses(a brokerapi.Assignment) (_ brokerapi.Assignment, reasons []string) {
	for _, l := range v.reports[a.Ref()].losses {
		if l.node != l.report.Node && l.node != a.Leader {
			continue
		}
		if isOfAnotherCopy(l.report, a) {
			continue
		}
		if l.report.Node == a.Replication.Learner {
			continue // the leader is asked to drop it
		}
		if next, changed := Lose(a, l.report.Node); changed {
			a = next
			if l.report.Diverged {
				a.Replication.Abandoned = with(a.Replication.Abandoned, l.report.Node)
			}
			reasons = append(reasons, fmt.Sprintf("%s lost its copy: %s", l.report.Node, l.report.Reason))
		}
	}
	return a, reasons
}

// isOfAnotherCopy reports whether a loss names a copy that a does not list. Either the copy has been
// replaced, or a is out of date and the broker repeats the report.
func isOfAnotherCopy(l brokerapi.Loss, a brokerapi.Assignment) bool {
	return l.Copy != brokerapi.Copy{} && l.Copy != a.Replication.Copy(l.Node)
}

// Lose records that node no longer has its copy, and reports whether the assignment changed. A
// one-copy shard is left without a leader, so that it is never served empty.
//
// If a broker registers an incarnation that does not continue the stored one, the caller applies
// Lose to every shard in the same transaction.
func Lose(a brokerapi.Assignment, node string) (brokerapi.Assignment, bool) {
	if !a.Elects() && a.Generation == 0 { // the shard has never been opened, so it had no records
		return a, false
	}
	if a.Replication == nil || node != a.Replication.Learner {
		return loseMember(a, node)
	}
	r := *a.Replication
	if !r.Holds(node) || slices.Contains(r.Abandoned, node) {
		return a, false
	}
	// Only the leader can drop a learner, and may just have made it a member.
	r.Abandoned = with(r.Abandoned, node)
	a.Replication = &r
	return a, true
}

// loseMember is [Lose] for a node that is not the learner.
func loseMember(a brokerapi.Assignment, node string) (brokerapi.Assignment, bool) {
	if a.Replication == nil {
		if a.Leader != node {
			return a, false
		}
		a.Leader = ""
		return a, true
	}
	if !a.Replication.Holds(node) {
		return a, false
	}
	r := *a.Replication
	r.Lost = with(r.Lost, node)
	a.Replication = &r
	return a, true
}

// compareLeaders orders equally qualified members, the best first.
func (v *View) compareLeaders(r *brokerapi.Replication, x, y string) int {
	rank := func(m string) int {
		switch {
		case m == r.Successor:
			return 0
		case r.Move != nil && m == r.Move.Leader:
			return 1
		case r.Move == nil || slices.Contains(r.Move.To, m):
			return 2
		}
		return 3
	}
	return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(v.Leads[x], v.Leads[y]))
}

// Due returns why the shard's leader is about to be replaced, or "" if it is not.
func (v *View) Due(a brokerapi.Assignment) string {
	switch r := a.Replication; {
	case r == nil || a.Leader == "":
		return ""
	case !r.Counts(a.Leader):
		return "leader " + a.Leader + " has no intact copy"
	case v.Live(a.Leader) && v.registered[a.Leader].StartID != r.LeaderStart:
		return "leader " + a.Leader + " restarted"
	case v.Leaderless(a, a.Leader):
		return "leader " + a.Leader + " resigned"
	case majority(r, func(m string) bool { return v.Leaderless(a, m) }):
		return "leader " + a.Leader + " does not replicate the shard"
	}
	return v.cutOff(a)
}

// Leaderless reports whether node has voted, or has no live leader, in the shard's generation.
func (v *View) Leaderless(a brokerapi.Assignment, node string) bool {
	return slices.ContainsFunc(v.reports[a.Ref()].votes, func(x from[brokerapi.Vote]) bool {
		return x.node == node && x.report.Generation == a.Generation
	})
}

// cutOff returns a reason if another member reaches a majority and the leader does not, or "".
func (v *View) cutOff(a brokerapi.Assignment) string {
	r := a.Replication
	// Without heartbeats from a majority an election could not finish, and the links between the
	// silent brokers may well be up.
	if v.ReachesMajority(r, a.Leader) || !majority(r, v.Live) {
		return ""
	}
	for _, m := range r.Members {
		if r.Counts(m) && v.Live(m) && v.ReachesMajority(r, m) {
			return "leader " + a.Leader + " cannot reach a majority"
		}
	}
	return ""
}

// Wipe is [Lose] for a broker that has registered with another data directory, or with an older
// state of its own. The directory that it returns with may hold the only copy of acknowledged
// records, so the broker is to set its files aside instead of deleting them.
func Wipe(a brokerapi.Assignment, node string) (brokerapi.Assignment, bool) {
	a, changed := Lose(a, node)
	if changed && a.Replication != nil { // Lose has copied it
		a.Replication.Abandoned = with(a.Replication.Abandoned, node)
	}
	return a, changed
}

// Merge combines the assignment in a catalog restored from a backup with the one that a broker saw
// before the restore. The later generation wins, then the later replica set. A loss applies only to
// the copy that it concerns: a member that was lost earlier may have been rebuilt.
//
// The replicas must elect the leader in seen. For any other assignment, see [Supersedes].
func Merge(stored, seen brokerapi.Assignment) brokerapi.Assignment {
	a, other := stored, seen
	if seen.Compare(stored) > 0 { // it comes from a catalog, so its plan is the later one too
		a, other = seen, stored
	}
	a, _ = a.Merge(other)
	return a
}
