// SPDX-License-Identifier: Apache-2.0

package group

import "maps"

// restoreHistories loads the stored histories, and adds the assigned topics that have none. Release 0.7
// stored none at all.
func (g *Group) restoreHistories(stored Membership) {
	assignments := map[string][]byte{}
	for _, m := range stored.Members {
		assignments[m.ID] = m.Assignment
	}
	g.histories = g.nextHistories(assignments)
	maps.Copy(g.histories, stored.Histories)
}
