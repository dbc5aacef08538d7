// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"

	"margay.dev/wire/control"
)

// Merge combines the assignment in a catalog restored from a backup with the one that a broker saw
// before the restore. The later generation wins, then the later replica set. Losses accumulate only
// within one version of the set: a member that was lost in an earlier one may have been rebuilt.
//
// The rest applies only to shards whose replicas do not elect the leader.
//
// If the broker saw an open election, the lost catalog may have named its winner, so Merge opens a
// new one. A broker votes in the restored catalog only after its assignments have been merged. A
// majority of votes at generation G therefore shows that the lost catalog named no leader at G.
func Merge(stored, seen control.Assignment) control.Assignment {
	a, other := stored, seen
	if stored.Elects() || seen.Elects() {
		if seen.Compare(stored) > 0 { // it comes from a catalog, so its plan is the later one too
			a, other = seen, stored
		}
		a, _ = a.Merge(other)
		return a
	}
	if compareAge(seen, stored) > 0 {
		a, other = seen, stored
	}
	if a.Replication == nil {
		return a
	}
	if a.Leader == "" && seen.Generation == a.Generation {
		a = Open(a, seen.Generation)
	}
	if r := other.Replication; r != nil && r.Version == a.Replication.Version && slices.Equal(r.Members, a.Replication.Members) {
		for _, node := range r.Lost {
			if slices.Contains(r.Abandoned, node) {
				a, _ = Wipe(a, node)
			} else {
				a, _ = Lose(a, node)
			}
		}
	}
	return a
}

// compareAge orders two assignments of a shard, the earlier first.
func compareAge(a, b control.Assignment) int {
	// Within a generation, a shard passes through these stages in order.
	stage := func(a control.Assignment) []uint64 {
		const electing, replicated, single, lost = 0, 1, 2, 3
		switch r := a.Replication; {
		case r != nil && a.Leader == "":
			return []uint64{a.Generation, electing, r.Version}
		case r != nil:
			return []uint64{a.Generation, replicated, r.Version}
		case a.Leader != "":
			return []uint64{a.Generation, single}
		}
		return []uint64{a.Generation, lost}
	}
	return slices.Compare(stage(a), stage(b))
}

// Exceed returns an assignment that cannot reuse a generation that a replica promised to a lost
// catalog, and reports whether it differs from a. Replicas that elect their leader do that themselves.
func Exceed(a control.Assignment, promised uint64) (control.Assignment, bool) {
	switch {
	case promised < a.Generation || a.Elects():
		return a, false
	case a.Replication == nil:
		changed := promised > a.Generation
		a.Generation = promised
		return a, changed
	case promised == a.Generation && a.Leader != "":
		return a, false
	}
	return Open(a, promised), true
}
