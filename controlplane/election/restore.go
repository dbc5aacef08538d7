// SPDX-License-Identifier: Apache-2.0

package election

import "margay.dev/wire/control"

// Merge combines the assignment in a catalog restored from a backup with the one that a broker saw
// before the restore. The later generation wins, and losses accumulate.
//
// If the broker saw an open election, the lost catalog may have named its winner, so Merge opens a
// new one. A broker votes in the restored catalog only after its assignments have been merged. A
// majority of votes at generation G therefore shows that the lost catalog named no leader at G.
func Merge(stored, seen control.Assignment) control.Assignment {
	a := stored
	if stored.Replication == nil || seen.Replication == nil {
		a.Generation = max(stored.Generation, seen.Generation)
		if seen.Leader == "" {
			a.Leader = ""
		}
		return a
	}
	switch {
	case seen.Generation < stored.Generation:
	case seen.Generation == stored.Generation && stored.Leader != "":
	case seen.Leader == "":
		a = Open(a, seen.Generation)
	default:
		a = seen
	}
	for _, r := range []*control.Replication{stored.Replication, seen.Replication} {
		for _, node := range r.Lost {
			a, _ = Lose(a, node)
		}
	}
	return a
}

// Exceed returns an assignment that cannot reuse a generation that a replica promised to a lost
// catalog, and reports whether it differs from a.
func Exceed(a control.Assignment, promised uint64) (control.Assignment, bool) {
	switch {
	case promised < a.Generation:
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
