// SPDX-License-Identifier: Apache-2.0

package group

import (
	"maps"
	"slices"

	"margay.dev/wire/batch"
)

// commandIDs remembers the IDs of applied commands in order to detect retries.
type commandIDs struct {
	seen  map[[16]byte]batch.Command
	order [][16]byte // oldest first
}

func newCommandIDs() commandIDs { return commandIDs{seen: map[[16]byte]batch.Command{}} }

func (c *commandIDs) put(u *undoLog, e batch.Command) {
	c.seen[e.ID] = e
	c.order = append(c.order, e.ID)
	u.note(nil, func() {
		delete(c.seen, e.ID)
		c.order = c.order[:len(c.order)-1]
	})
}

// admit forgets IDs older than CommandKept, or than commandLeast if the table is full, and reports
// whether another ID fits.
func (c *commandIDs) admit(at int64, limit int) bool {
	n := 0
	for n < len(c.order) {
		age := at - c.seen[c.order[n]].At
		if age <= CommandKept && (len(c.order)-n < limit || age <= commandLeast) {
			break
		}
		delete(c.seen, c.order[n])
		n++
	}
	c.order = slices.Delete(c.order, 0, n)
	return len(c.order) < limit
}

func (c *commandIDs) entries() (out []batch.Entry) {
	for _, id := range c.order {
		out = append(out, c.seen[id])
	}
	return out
}

func sortedKeys[V any](m map[uint64]V) []uint64 { return slices.Sorted(maps.Keys(m)) }
