// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
)

// The errors recorded for attempts that a consumer never settled. They are stored in the log, where
// they identify suspects after a restart, so they must not change.
const (
	consumerLost  = "its consumer was lost" // also the reason of a failing consumer's nack: wire.ReasonLost
	claimTimedOut = "its claim timed out"
)

// maxSharedTimeouts is the number of failed attempts after which a timeout makes a suspect. Without
// it, a group with no limit of attempts would retry the messages around a culprit with it for ever.
const maxSharedTimeouts = 9

// probe stops delivery to a consumer whose claim timed out until it shows that it is alive. A crash
// can go undetected for many ack waits, and each delivery meanwhile would waste an attempt.
func (d *dispatcher) probe(c *Consumer) {
	g := d.g
	if c.Notify && c.Credit.Suspend() {
		g.env.fx.Hands = append(g.env.fx.Hands, Hand{To: c, Group: g.id, Resets: g.resets, AckWait: c.ackWait})
	}
}

// suspect reports whether a message may be crashing its consumers. A crash also costs the messages
// around the culprit an attempt, so suspects are redelivered alone. That suspends a consumer's
// concurrency, so it starts with the third attempt, or the last if that comes first. A claim can
// also time out before the crash is detected, and every crash behind a gateway looks like that. A
// slow consumer is more likely then, so isolation starts later.
func (s *state) suspect(it *item) bool {
	if !it.parked {
		return false
	}
	a := s.parked[it.offset]
	last := s.lastAttempt(a.Attempts)
	switch {
	case !a.Retry:
		return false
	case a.Error == consumerLost: // probably a crash
		return last || a.Attempts > 1
	case a.Error == claimTimedOut: // probably a slow consumer
		return last || a.Attempts >= maxSharedTimeouts
	default: // the consumer reported the failure, so it survived the message
		return false
	}
}

// dispatchSuspects delivers suspects round-robin.
func (d *dispatcher) dispatchSuspects() {
	waiting := &d.g.work.backlog
	for len(waiting.suspects) > 0 {
		if waiting.stale(&waiting.suspects[0]) {
			waiting.suspects = waiting.suspects[1:]
			continue
		}
		to, _ := d.nextConsumer(&d.suspectTurn, 1)
		switch {
		case to == nil:
			return
		case to.Batches:
			d.deliverSuspects(to)
		default:
			d.isolateSuspect(to)
		}
	}
}

// isolateSuspect delivers the first suspect, for which the caller has taken credit, and nothing else until its
// claim ends. The consumer isolates it too, since it may also hold messages from other brokers.
func (d *dispatcher) isolateSuspect(to *Consumer) {
	g := d.g
	waiting := &g.work.backlog
	it := &waiting.suspects[0]
	waiting.suspects = waiting.suspects[1:]
	items := d.deliverOne(to, it, nil)
	if len(items) == 0 {
		to.Credit.Give(1)
		return
	}
	c, _ := g.work.claims.byOffset.get(it.offset)
	if to.Offers { // the offer has its own rule for the start
		c.prefetched, items[0].Prefetched, items[0].OnDemand = false, false, false
	}
	c.suspect, c.offered, to.isolated = true, to.Offers, true
	if c.offered { // the consumer may have long jobs to finish first
		c.deadline = g.env.asOf + batch.MaxAckWait.Microseconds()
	}
	g.work.claims.set(it.offset, c)
	d.send(to, items, c.offered)
}

// deliverSuspects delivers the first suspects to a consumer with [Consumer.Batches]. The caller has taken credit
// for one.
func (d *dispatcher) deliverSuspects(to *Consumer) {
	g := d.g
	waiting := &g.work.backlog
	want := min(len(waiting.suspects), maxChunk)
	if g.throttle != nil {
		want = min(want, g.throttle.allowance())
	}
	credit := 1 + d.takeCredit(to, want-1)
	chunk := waiting.suspects[:credit]
	waiting.suspects = waiting.suspects[credit:]
	// Released suspects return in reverse, and each would take a frame of its own.
	slices.SortFunc(chunk, func(a, b item) int { return cmp.Compare(a.offset, b.offset) })
	var items []Handed
	for i := range chunk {
		items = d.deliverOne(to, &chunk[i], items)
	}
	if unused := credit - len(items); unused > 0 {
		to.Credit.Give(unused)
	}
	if len(items) > 0 {
		d.send(to, items, false)
	}
}
