// SPDX-License-Identifier: Apache-2.0

package leader

import "margay.dev/broker/group"

// Taker receives the deliveries of one consumer. It is called on the shard's loop and must not
// block.
type Taker interface {
	// Take receives one delivery.
	Take(s *Shard, h *group.Hand)
	// Gone reports that the consumer's group was deleted.
	Gone(s *Shard, c *group.Consumer)
}

// deliverToGroups passes deliveries to consumers and starts the log reads that their groups need.
func (s *Shard) deliverToGroups() {
	if len(s.eff.Hands) > 0 {
		s.shareCommitted()
	}
	for i := range s.eff.Hands {
		h := &s.eff.Hands[i]
		h.To.Lane.(Taker).Take(s, h) // every consumer's Lane is a Taker
	}
	for _, c := range s.eff.Gone {
		c.Lane.(Taker).Gone(s, c)
	}
	for _, x := range s.eff.Scans {
		s.groups.Scan(x, s.View().Mark)
	}
}

// shareCommitted caches the batches just committed, which consumers are probably about to read.
func (s *Shard) shareCommitted() {
	for i := range s.eff.Committed {
		if b := s.eff.Committed[i].Batch; b.HasOffsets() {
			s.shared.put(sharedKey{s.log.Opening, b.Sequence()}, b)
		}
	}
}
