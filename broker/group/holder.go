// SPDX-License-Identifier: Apache-2.0

package group

import (
	"fmt"
	"maps"
	"slices"
)

// Holder describes what makes a queue keep the most messages, and the remedy. It compares numbers of
// messages, because their sizes are known only in total.
func (s *Groups) Holder() string {
	if s.Len() == 0 {
		return "it has no group: create one, or purge the queue"
	}
	var most uint64
	holder := "it keeps messages that are yet to be committed or compacted: wait"
	consider := func(n uint64, format string, args ...any) {
		if n > most {
			most, holder = n, fmt.Sprintf(format, args...)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.groups.byName)) {
		g := s.groups.byName[name]
		unsettled, dead := g.backlogSize(), uint64(len(g.dead))
		consider(unsettled, "group %q has %d unsettled messages: consume them, or delete the group", name, unsettled)
		consider(dead, "group %q has %d dead letters: redrive or discard them", name, dead)
	}
	consider(s.Unmatched(), "no group selects %d of its messages: create a group for them, or purge the queue", s.Unmatched())
	var replies uint64
	s.Replies(func(_, _ uint64) { replies++ })
	consider(replies, "it keeps %d replies for their callers: wait until they expire", replies)
	return holder
}
