// SPDX-License-Identifier: Apache-2.0

package group

import "math"

// The highest priority with a ready message is served first. A lower one is overdue if its first message has waited
// for longer than the group's priority age. The overdue priorities share a quarter of the deliveries equally. With
// all of them, an old backlog would starve the urgent messages.
//
// A delivery's number decides whether it belongs to that quarter, and does so without a period. Keys that take turns,
// or a worker that releases every other message, could fall in step with a cycle and always get the same priority.

const (
	// goldenStep is 2^64 divided by the golden ratio. Its multiples spread evenly over all 64-bit numbers, and so does
	// every nth of them.
	goldenStep = 0x9e3779b97f4a7c15
	// overdueShare is the part of those numbers that selects an overdue priority. No two consecutive deliveries are in
	// it, and at least one of any five is.
	overdueShare = math.MaxUint64 / 4
)

// nextLevel returns the priority of the next delivery, or -1 if nothing is ready. If overtakes is set, a higher
// priority has a ready message, so the result is valid for one delivery only.
func (b *backlog) nextLevel() (level int, overtakes bool) {
	highest := levels - 1
	for highest >= 0 && b.ready[highest].empty() {
		highest--
	}
	lot := b.g.deliveryID * goldenStep
	if lot >= overdueShare {
		return highest, false
	}
	overdue := make([]int, 0, levels)
	for l := range highest {
		if b.overdue(l) {
			overdue = append(overdue, l)
		}
	}
	if len(overdue) == 0 {
		return highest, false
	}
	each := overdueShare/uint64(len(overdue)) + 1
	return overdue[lot/each], true
}

func (b *backlog) overdue(level int) bool {
	q, age := &b.ready[level], int64(b.g.settings.PriorityAge)
	return age > 0 && !q.empty() && b.g.env.asOf-q.at() > age
}
