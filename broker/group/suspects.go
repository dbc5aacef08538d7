// SPDX-License-Identifier: Apache-2.0

package group

// The errors recorded for attempts that a consumer never settled. They are stored in the log, where
// they identify suspects after a restart, so they must not change.
const (
	consumerLost  = "its consumer was lost"
	claimTimedOut = "its claim timed out"
)

// ExclusiveCredit is a [Credit] that is shared with other shards and can exclude them.
type ExclusiveCredit interface {
	Credit
	// TakeExclusive takes credit for one message if no other is in flight, and grants no more
	// until it is given back. If it returns false, [Groups.CreditBack] follows, as for Take.
	TakeExclusive() bool
}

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

// dispatchSuspects delivers one suspect to each consumer that holds no claims. If suspects remain
// and no consumer is working through them, the least busy consumer is drained.
func (s *Groups) dispatchSuspects(g *Group) {
	w := g.work
	w.draining = nil
	for len(w.suspects) > 0 && s.stale(g, &w.suspects[0]) {
		w.suspects = w.suspects[1:]
	}
	if len(w.suspects) == 0 {
		return
	}
	var leastBusy *Consumer
	inProgress := false
	for _, c := range w.consumers {
		for len(w.suspects) > 0 && c.out == 0 && s.available(c) {
			s.deliverSuspect(g, c)
		}
		inProgress = inProgress || c.isolated
		if c.out > 0 && (leastBusy == nil || c.out < leastBusy.out) {
			leastBusy = c
		}
	}
	if len(w.suspects) > 0 && !inProgress {
		w.draining = leastBusy
	}
}

// deliverSuspect removes the first suspect from the queue and delivers it, or marks c as starved.
func (s *Groups) deliverSuspect(g *Group, c *Consumer) {
	if x, ok := c.Credit.(ExclusiveCredit); ok {
		c.starved = !x.TakeExclusive()
	} else {
		c.starved = c.Credit.Take(1) == 0
	}
	if c.starved {
		return
	}
	w := g.work
	it := w.suspects[0]
	w.suspects = w.suspects[1:]
	items := s.deliverOne(g, c, &it, nil)
	if len(items) == 0 {
		c.Credit.Give(1)
		return
	}
	c.isolated = true
	s.fx.Hands = append(s.fx.Hands, Hand{To: c, Group: g.id, Resets: g.resets, Items: items})
}
