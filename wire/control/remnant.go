// SPDX-License-Identifier: Apache-2.0

package control

import "slices"

// Remnant describes the files that a lost member still has of a shard. They count for no majority,
// but may be the best choice for a forced promotion.
type Remnant struct {
	Shard    ShardRef `json:"shard"`
	Position Position `json:"position"`
	// Reading reports that Position is not known yet.
	Reading bool `json:"reading,omitempty"`
}

// WantsRemnant reports whether node is a lost member that should report its [Remnant]. A copy that
// was excluded as damaged is of interest only once no member is intact.
func (r *Replication) WantsRemnant(node string) bool {
	return slices.Contains(r.Lost, node) && (slices.Contains(r.Abandoned, node) || len(r.Lost) == len(r.Members))
}
