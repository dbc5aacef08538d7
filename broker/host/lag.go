// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"

	"margay.dev/wire/control"
)

// measureLag adds to a leader's report how far its lagging followers are behind. A follower that
// has not responded in this generation is counted from the election.
func (r *Replica) measureLag(d *control.DegradedShard) {
	mark := r.core.Mark()
	for _, node := range d.Lagging {
		confirmed, _ := r.core.Confirmed(node)
		d.Behind = append(d.Behind, mark-min(mark, cmp.Or(confirmed, r.assigned.Replication.Elected.Length)))
	}
}
