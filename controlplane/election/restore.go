// SPDX-License-Identifier: Apache-2.0

package election

import "margay.dev/internal/brokerapi"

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
