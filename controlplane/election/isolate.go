// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"

	"margay.dev/internal/brokerapi"
)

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
