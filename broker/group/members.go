// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
)

// ackWaitFor returns how long a claim of c lasts (us). A consumer times its extensions by the ack
// wait that it knows, so a shorter one would fail work that is going well.
func (s *state) ackWaitFor(c *Consumer) int64 { return max(c.ackWait, int64(s.settings.AckWait)) }

// notify sends a notice to each consumer that has not learned of the group's latest change.
func (d *dispatcher) notify() {
	g := d.g
	if d.revision == g.revision {
		return
	}
	d.revision = g.revision
	for _, c := range d.consumers {
		if c.Notify && c.revision != g.revision {
			c.ackWait, c.revision = int64(g.settings.AckWait), g.revision
			g.env.fx.Hands = append(g.env.fx.Hands, Hand{To: c, Group: g.id, Resets: g.resets, AckWait: c.ackWait})
		}
	}
}

// reportDamage removes the consumers of a group that has finished all messages before a damaged part
// of the log.
func (d *dispatcher) reportDamage() {
	g := d.g
	err := g.work.loader.damage
	if g.env.log.damage != nil && g.needsIndex() {
		err = g.env.log.damage
	}
	if err == nil || len(d.consumers) == 0 || g.work.backlog.held > 0 || g.work.claims.byOffset.len()+len(g.work.backlog.suspects)+len(g.work.backlog.aside) > 0 {
		return
	}
	if len(g.work.backlog.unread) > 0 { // those retries may precede the damage
		return
	}
	// A consumer's end fails its pending settlements, so their responses must leave first.
	if sequence, pending := g.env.undo.latest(g); pending {
		g.env.awaited = max(g.env.awaited, sequence+1)
		return
	}
	for _, c := range d.removeConsumers() {
		c.Err = err
		g.env.fx.Gone = append(g.env.fx.Gone, c)
	}
}

// CreditBack reports that a consumer whose credit ran out may have some again.
func (s *Groups) CreditBack(c *Consumer) {
	c.starved = false
	s.env.dirty = true
}

// leave removes a consumer and ends its claims. An orderly leave releases them all. Otherwise an attempt
// is counted for each message that may have been started; see unsettled.go.
func (d *dispatcher) leave(c *Consumer, orderly bool, delivered uint64) {
	g, claims := d.g, &d.g.work.claims
	c.group = nil
	d.consumers = slices.DeleteFunc(d.consumers, func(x *Consumer) bool { return x == c })
	var started, unstarted []ended
	for _, h := range claims.heldBy(c) {
		if orderly || !claims.mayHaveBegun(&h.claim, delivered) {
			unstarted = append(unstarted, h)
			continue
		}
		started = append(started, h)
	}
	// No claim may end before all are judged, or a prefetched message would move up into its place.
	for _, h := range started {
		claims.fail(h.offset, h.claim, g.env.asOf, batch.DeadAttempts, consumerLost)
	}
	claims.requeueAll(unstarted)
	g.env.dirty = true
}

// join adds a consumer, which receives messages once the pending batches are committed.
func (d *dispatcher) join(c *Consumer) {
	g := d.g
	c.group, c.joinedAt = g, g.env.undo.sequence
	c.ackWait, c.revision = int64(g.settings.AckWait), g.revision
	g.env.awaited = max(g.env.awaited, c.joinedAt)
	d.consumers = append(d.consumers, c)
	g.env.dirty = true
}

// removeConsumers ends all claims, then removes and returns the group's consumers.
func (d *dispatcher) removeConsumers() []*Consumer {
	d.g.endAll()
	gone := d.consumers
	for _, c := range gone {
		c.group = nil
	}
	d.consumers, d.g.work.lookedAt = nil, 0
	return gone
}
