// SPDX-License-Identifier: Apache-2.0

package group

import "slices"

// A consumer without [Consumer.Starts] reports no start. It starts messages in delivery order, so its first
// Concurrency claims count as started.

// ranking remembers which claims were a consumer's first ones when it fell silent. Ranking them again for
// each expiry would move every prefetched message to the front in its turn.
type ranking struct {
	upTo  uint64 // the claims up to this delivery number are ranked
	front uint64 // those up to this one were among the first Concurrency
}

// guessBegun reports whether such a consumer may have started a message that it was sent.
func (t *claimTable) guessBegun(c *claim) bool {
	if c.deliveryID > c.to.ranking.upTo {
		t.rank(c.to)
	}
	accepted := c.suspect && c.to.Offers
	return accepted || c.deliveryID <= c.to.ranking.front
}

// rank ranks all of a consumer's claims.
func (t *claimTable) rank(to *Consumer) {
	latest := t.g.deliveryID
	to.ranking = ranking{upTo: latest, front: latest}
	handlers := max(to.Concurrency, 1)
	if to.out <= handlers { // it prefetches nothing, so spare the search of the whole table
		return
	}
	held := slices.DeleteFunc(t.heldBy(to), func(e ended) bool { return e.claim.offered })
	if len(held) > handlers {
		to.ranking.front = held[handlers-1].claim.deliveryID
	}
}
