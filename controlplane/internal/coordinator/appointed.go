// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// This file has what the coordinator does only for shards whose leader the control plane still elects.
// switch.go decides when that ends.

// appointedLeader returns the leader that the control plane has named, and which is therefore the
// shard's last. It returns "" if the replicas elect the leader: they may have elected another.
func appointedLeader(a store.Shard) string {
	if a.Elects() {
		return ""
	}
	return a.Leader
}

// callVotes opens an election, unless one is open. It cannot succeed without a majority, but the
// votes report the survivors' positions. Replicas that elect their leader report them unasked.
func callVotes(a store.Shard) []election.Decision {
	if appointedLeader(a) == "" || a.Replication == nil {
		return nil
	}
	return []election.Decision{{Assignment: election.Open(a.Assignment, a.Generation), Reason: "comparing the surviving replicas"}}
}

// appointedEvent returns the event for a change that opens or ends an election of the control plane.
// The kind is empty for any other change.
func appointedEvent(old, next control.Assignment) (kind, node string) {
	switch {
	case next.Elects():
	case next.Generation > old.Generation:
		return control.EventElection, old.Leader
	case next.Leader != old.Leader:
		return control.EventElected, next.Leader
	}
	return "", ""
}

// blocksElection reports whether a shard's election must wait until the catalog is writable.
func (s *clusterState) blocksElection(a store.Shard) bool { return s.blocked && !a.Elects() }

// electsInOlderSet reports whether stored looks as recent as seen only because the restored catalog
// opened an election, among members that have since changed.
func electsInOlderSet(stored, seen control.Assignment) bool {
	switch old, r := stored.Replication, seen.Replication; {
	case old == nil || stored.Leader != "" || stored.Generation < seen.Generation:
		return false
	case r == nil: // its next election would be in a set of one
		return stored.Generation == seen.Generation+1 && len(old.Members) > 1
	case stored.Generation == seen.Generation && len(r.Members) == 1: // versions restart in a set of one
		return len(old.Members) > 1
	default:
		return r.Version > old.Version
	}
}
