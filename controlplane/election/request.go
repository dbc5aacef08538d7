// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
)

// Start gives a shard a new goal, which [View.Decide] then works towards. Any goal is safe at any
// time, also in place of an earlier one: to cancel a move, start one to its From. To rebuild a lost
// member on the same broker, keep that broker in to.
//
// The brokers in to must be distinct, and leader must be one of them or empty. A shard with one copy
// becomes a replica set of one. It must have been through [View.Switch], or else Start returns it unchanged.
func Start(a brokerapi.Assignment, to []string, leader, reason string) brokerapi.Assignment {
	a = a.Expand()
	if a.Replication == nil { // no broker would run a set without its copies
		return a
	}
	r := *a.Replication
	move := &brokerapi.Move{From: r.Members, To: slices.Sorted(slices.Values(to)), Leader: leader, Reason: reason}
	if r.Move != nil {
		move.From = r.Move.From
	}
	r.Move, a.Replication = move, &r
	return a
}

// forcedSkip is how far a forced generation is above every known one. The abandoned replicas may
// still elect leaders, and must not reach it before they hear of it.
const forcedSkip = 1 << 20

// Force makes node the only member, which then elects itself. Acknowledged records that its copy lacks
// are lost; without a copy, the shard restarts empty. The caller must be sure that no majority of the
// old set still serves the shard, and calls [Start] to restore the number of copies.
//
// The generation is at least now in microseconds, and so is also above those of forced promotions that
// a restored catalog has forgotten.
func (v *View) Force(a brokerapi.Assignment, node string, now time.Time) brokerapi.Assignment {
	known := max(v.Latest(a).Generation, v.highestWritten(a))
	return v.ForceAt(a, node, max(known+forcedSkip, uint64(max(now.UnixMicro(), 0))))
}

// ForceAt is like [View.Force] at a given generation, which must be as far above all others.
func (v *View) ForceAt(a brokerapi.Assignment, node string, generation uint64) brokerapi.Assignment {
	a = abandonOthers(v.Latest(a).Expand(), node)
	a.Leader, a.Generation = "", generation
	a.Replication.Copies = []brokerapi.Copy{v.firstCopy(node, generation, a.Replication.Version)}
	return a
}

func abandonOthers(a brokerapi.Assignment, node string) brokerapi.Assignment {
	r := brokerapi.Replication{Members: []string{a.Leader}}
	if a.Replication != nil {
		r = *a.Replication
	}
	for _, m := range slices.Concat(r.Members, r.Retired, []string{r.Learner}) {
		if m != "" {
			r.Abandoned = with(r.Abandoned, m)
		}
	}
	others := without(r.Abandoned, node)
	a.Replication = &brokerapi.Replication{
		Members: []string{node}, Version: r.Version + 1, Changing: true, Forced: true, Retired: others, Abandoned: others,
	}
	return a
}

// Forget stops waiting for a broker that has left the cluster to delete its retired copy. It reports
// whether the assignment changed.
func Forget(a brokerapi.Assignment, node string) (brokerapi.Assignment, bool) {
	if a.Replication == nil || !slices.Contains(a.Replication.Retired, node) {
		return a, false
	}
	r := *a.Replication
	r.Retired, r.Abandoned = without(r.Retired, node), without(r.Abandoned, node)
	a.Replication = &r
	return collapse(a), true
}

// highestWritten returns the latest generation that a voter holds a batch of. It may be above the
// assignment's if the catalog was restored from a backup.
func (v *View) highestWritten(a brokerapi.Assignment) (generation uint64) {
	for _, x := range v.reports[a.Ref()].votes {
		generation = max(generation, x.report.Position.Generation)
	}
	return generation
}

// MoveIsolate is the reason of a move that reduces a shard to its leader, so that [View.ForceAt] loses nothing.
// Such a move never completes: the caller ends it with that call, or with another [Start].
const MoveIsolate = "isolate"

// Isolating reports whether a shard's move has the reason [MoveIsolate].
func Isolating(a brokerapi.Assignment) bool {
	r := a.Replication
	return r != nil && r.Move != nil && r.Move.Reason == MoveIsolate
}

// Isolated reports whether no broker but the leader can acknowledge a record until the catalog changes.
// That holds even if elections have happened that no heartbeat has reported.
func Isolated(a brokerapi.Assignment) bool {
	r := a.Replication
	switch {
	case r == nil:
		return true
	case r.Changing: // the previous set can still elect a leader
		return false
	case r.Proposal != nil: // the leader may have added a member
		return false
	}
	return len(r.Members) == 1
}

// keepRetired makes the followers of an isolated leader set their copies aside, in case its disk fails.
func (c *change) keepRetired() {
	if c.Changing { // a new leader may revoke the removal, and an abandoned member counts as lost
		return
	}
	for _, node := range c.Retired {
		if !slices.Contains(c.Abandoned, node) {
			c.Abandoned = with(c.Abandoned, node)
			c.did("%s sets its copy aside", node)
		}
	}
}

// LeaderDamaged reports whether a shard's leader reports a damaged copy. No intact member leaves such a shard.
func (v *View) LeaderDamaged(a brokerapi.Assignment) bool { return v.damaged(a.Ref(), a.Leader) }
