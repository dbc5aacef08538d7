// SPDX-License-Identifier: Apache-2.0

package client

import "cmp"

// Fence is a fencing token that orders a group's deliveries within a shard. A redelivery has a
// greater fence. An external store can remember the greatest fence for a message and reject late
// writes with a smaller one. Store it under [Message.DedupID]. If a restore undoes a reset of the group,
// later fences are smaller until the group is reset again.
type Fence struct {
	Resets     uint32 // the number of times the group was reset
	Generation uint64 // the shard's leader epoch
	HandOut    uint64 // the delivery number, counted from 1 within the above
}

// Compare returns -1, 0 or 1 if f is before, equal to or after other.
func (f Fence) Compare(other Fence) int {
	return cmp.Or(cmp.Compare(f.Resets, other.Resets), cmp.Compare(f.Generation, other.Generation), cmp.Compare(f.HandOut, other.HandOut))
}

// Fence returns the fencing token of this delivery.
func (m *Message) Fence() Fence {
	m.g.mu.Lock() // a redelivery can replace the claim
	defer m.g.mu.Unlock()
	claims, deliveryID := m.claim.Token()
	return Fence{Resets: claims.Resets, Generation: claims.Generation, HandOut: deliveryID}
}
