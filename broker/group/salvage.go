// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
)

// This file corrects a replay from which a repair has removed batches.

// ReplaceNamesake removes the group that has an entry's name and another id. Its deletion must have been lost.
func (s *Groups) ReplaceNamesake(e batch.Group) {
	if g := s.groups.byName[e.Name]; g != nil && g.id != e.ID {
		s.groups.remove(g)
	}
}

// LoseDeleted is like [Groups.Lose], but needs no index of the relocated messages. relocated lists those that
// the log holds, ascending.
func (s *Groups) LoseDeleted(below uint64, relocated []uint64) {
	kept := func(offset uint64) bool {
		_, found := slices.BinarySearch(relocated, offset)
		return found
	}
	for _, g := range s.groups.inOrder() {
		g.lose(0, below, kept, &relocations{offsets: span{0, below}, kept: relocated}, byLimit)
	}
}
