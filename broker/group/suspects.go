// SPDX-License-Identifier: Apache-2.0

package group

import "margay.dev/wire/batch"

// The errors recorded for attempts that a consumer never settled. They are stored in the log, where
// they identify suspects after a restart, so they must not change.
const (
	consumerLost  = "its consumer was lost"
	claimTimedOut = "its claim timed out"
)

// SuspendableCredit is a [Credit] that can be withheld from a consumer that may have crashed.
type SuspendableCredit interface {
	Credit
	// Suspend grants no credit to any shard until the consumer responds to a notice. It returns
	// false if the credit was already suspended.
	Suspend() bool
}

// probe stops delivery to a consumer whose claim timed out until it shows that it is alive. A crash
// can go undetected for many ack waits, and each delivery meanwhile would waste an attempt.
func (s *Groups) probe(g *Group, c *Consumer) {
	if credit, ok := c.Credit.(SuspendableCredit); ok && c.Notify && credit.Suspend() {
		s.fx.Hands = append(s.fx.Hands, Hand{To: c, Group: g.id, Resets: g.resets, AckWait: c.ackWait})
	}
}

// suspect reports whether a message may be crashing its consumers. A crash also costs the messages
// around the culprit an attempt, so suspects are redelivered alone. That suspends a consumer's
// concurrency, so it starts with the third attempt, or the last if that comes first. A claim can
// also time out before the crash is detected; then only the last attempt is isolated.
func (g *Group) suspect(it *item) bool {
	if !it.parked {
		return false
	}
	a := g.parked[it.offset]
	last := a.Attempts+1 == g.settings.MaxAttempts
	return a.Retry && (a.Error == consumerLost && (last || a.Attempts > 1) || a.Error == claimTimedOut && last)
}

// dispatchSuspects delivers suspects round-robin, at most one to each consumer. The consumer
// isolates it, since it may also hold messages from other brokers.
func (s *Groups) dispatchSuspects(g *Group) {
	w := g.work
	for ; len(w.suspects) > 0; w.suspects = w.suspects[1:] {
		it := &w.suspects[0]
		if s.stale(g, it) {
			continue
		}
		to, _ := s.nextConsumer(g, &w.suspectTurn, 1)
		if to == nil {
			return
		}
		items := s.deliverOne(g, to, it, nil)
		if len(items) == 0 {
			to.Credit.Give(1)
			continue
		}
		c := w.claims[it.offset]
		c.suspect, c.offered, to.isolated = true, to.Offers, true
		if c.offered { // the consumer may have long jobs to finish first
			c.deadline = s.asOf + batch.MaxAckWait.Microseconds()
			w.deadlines.add(run{c.deadline, c.handOut, it.offset, 1})
		}
		w.claims[it.offset] = c
		s.fx.Hands = append(s.fx.Hands, Hand{To: to, Group: g.id, Resets: g.resets, Items: items, Offer: c.offered})
	}
}
