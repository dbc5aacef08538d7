// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"slices"
	"sort"

	"margay.dev/wire/control"
)

// NewestAuditEntries returns, newest first, up to limit entries that match and have an ID below before.
func (st *State) NewestAuditEntries(before uint64, limit int, match func(*control.AuditEntry) bool) []control.AuditEntry {
	found := []control.AuditEntry{}
	for _, entries := range st.audit {
		older := sort.Search(len(entries), func(i int) bool { return entries[i].ID >= before })
		end := len(found) + limit
		for i := older - 1; i >= 0 && len(found) < end; i-- {
			if match(&entries[i]) {
				found = append(found, entries[i])
			}
		}
	}
	slices.SortFunc(found, func(a, b control.AuditEntry) int { return cmp.Compare(b.ID, a.ID) })
	return found[:min(len(found), limit)]
}
