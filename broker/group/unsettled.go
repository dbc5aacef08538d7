// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"math"
	"slices"
)

// A claim can end without a settlement: it times out, or its consumer is lost. An attempt must then count
// for every message that the consumer has started, and should count for no other (Q2). A report of a start
// can be lost in the crash that the message causes, so the consumer has the start recorded beforehand:
//
//  1. A claim is either started or prefetched. The consumer may start a prefetched message only after it has
//     extended the claim, which makes it a started one.
//  2. An attempt counts for a started claim whose message was sent. Every other message is released.
//  3. A start is presumed if the claim fits in the consumer's start window: it is started from its delivery. That
//     saves a round trip, but can cost an attempt of a message that never ran.
//  4. So step 3 applies only if two attempts would remain, and costs a message at most one. Any other message is
//     started on demand.
//
// The Kafka listener starts any message without asking; see [ranking].

// startRule returns how a consumer may start a message that has failed so many attempts.
func (g *Group) startRule(to *Consumer, failed uint32, lastError string) (prefetched, onDemand bool) {
	if to.Starts == nil {
		return false, false
	}
	if lastError == consumerLost || lastError == claimTimedOut {
		return true, true
	}
	if !g.canSpareAttempt(failed) {
		return true, true
	}
	return to.out >= to.Starts.StartWindow(), false
}

// canSpareAttempt reports whether a message may lose its next attempt without running. The last of its failed
// attempts, if there is one, was settled.
func (s *state) canSpareAttempt(failed uint32) bool {
	if failed > 1 {
		// Only the last error is stored, so an earlier attempt may have been lost that way already.
		return false
	}
	// The message must still be able to fail once by itself, and then succeed.
	return !s.lastAttempt(failed + 1)
}

// lastAttempt reports whether the next failure makes a dead letter of a message that has failed so often. An
// update may have lowered the limit below that number.
func (s *state) lastAttempt(failed uint32) bool {
	limit := s.settings.MaxAttempts
	return limit > 0 && failed+1 >= limit
}

// awaitsStart reports whether the consumer must still ask before it starts the message.
func (c *claim) awaitsStart() bool { return c.prefetched || c.offered }

// delivered returns the highest delivery number that the consumer was sent.
func (c *Consumer) delivered() uint64 {
	if c.Progress == nil {
		return math.MaxUint64
	}
	return c.Progress.Delivered()
}

// mayHaveBegun reports whether the message of a claim may have been started. delivered is the highest
// delivery number that its consumer was sent. The claim must be in the table.
func (t *claimTable) mayHaveBegun(c *claim, delivered uint64) bool {
	if c.awaitsStart() || c.deliveryID > delivered {
		return false
	}
	return c.to.Starts != nil || t.guessBegun(c)
}

// withdraw makes a message ready again if its consumer has only prefetched it. The consumer's extension then
// fails, so it never starts the message.
func (g *Group) withdraw(offset uint64) {
	if g.work == nil {
		return
	}
	if c, ok := g.work.claims.byOffset.get(offset); ok && c.awaitsStart() {
		g.work.claims.requeue(offset, c)
	}
}

// heldBy returns a consumer's claims in delivery order.
func (t *claimTable) heldBy(to *Consumer) []ended {
	var held []ended
	for offset, c := range t.byOffset.all() {
		if c.to == to {
			held = append(held, ended{offset, *c})
		}
	}
	slices.SortFunc(held, func(a, b ended) int { return cmp.Compare(a.claim.deliveryID, b.claim.deliveryID) })
	return held
}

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
