// SPDX-License-Identifier: Apache-2.0

package election

import "margay.dev/internal/brokerapi"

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
