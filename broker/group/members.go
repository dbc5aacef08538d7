// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Join adds a consumer to a group. It must be called within a step.
func (s *Groups) Join(name string, c *Consumer) (*Joined, *code.Error) {
	g, err := s.named(name)
	if err != nil {
		return nil, err
	}
	if g.work != nil && len(g.work.consumers) >= s.limits.Consumers {
		return nil, code.New(code.TooMany, "group %q has reached its limit of %d consumers", name, s.limits.Consumers).
			With(code.DetailLimit, uint64(s.limits.Consumers))
	}
	s.activate(g)
	c.group, c.joinedAt = g, s.undo.sequence
	c.ackWait, c.revision = int64(g.settings.AckWait), g.revision
	s.awaited = max(s.awaited, c.joinedAt)
	g.work.consumers = append(g.work.consumers, c)
	s.dirty = true
	return &Joined{ID: g.id, Resets: g.resets, AckWait: int64(g.settings.AckWait)}, nil
}

// activate creates a group's delivery state if it has none.
func (s *Groups) activate(g *Group) {
	if g.work != nil {
		return
	}
	g.work = newWork()
	g.work.handedAt = s.asOf
	s.active = append(s.active, g)
	s.reload(g)
}

// deactivate frees a group's delivery state unless it has consumers or was recently inspected.
func (s *Groups) deactivate(g *Group) {
	if w := g.work; w == nil || len(w.consumers) > 0 || w.lookedAt != 0 && s.asOf < w.lookedAt+LookKept {
		return
	}
	g.work = nil
	s.charge(g, g.usage())
	s.active = slices.DeleteFunc(s.active, func(x *Group) bool { return x == g })
}

// ackWaitFor returns how long a claim of c lasts (us). A consumer times its extensions by the ack
// wait that it knows, so a shorter one would fail work that is going well.
func (g *Group) ackWaitFor(c *Consumer) int64 { return max(c.ackWait, int64(g.settings.AckWait)) }

// notify sends a notice to each consumer that has not learned of the group's latest change.
func (s *Groups) notify(g *Group) {
	if g.work.revision == g.revision {
		return
	}
	g.work.revision = g.revision
	for _, c := range g.work.consumers {
		if c.Notify && c.revision != g.revision {
			c.ackWait, c.revision = int64(g.settings.AckWait), g.revision
			s.fx.Hands = append(s.fx.Hands, Hand{To: c, Group: g.id, Resets: g.resets, AckWait: c.ackWait})
		}
	}
}

// reportDamage removes the consumers of a group that has finished all messages before a damaged part
// of the log.
func (s *Groups) reportDamage(g *Group) {
	w := g.work
	err := cmp.Or(s.damage, w.damage)
	if err == nil || len(w.consumers) == 0 || w.held > 0 || len(w.claims)+len(w.suspects) > 0 {
		return
	}
	for _, c := range s.removeConsumers(g) {
		c.Err = err
		s.fx.Gone = append(s.fx.Gone, c)
	}
}

// CreditBack reports that a consumer whose credit ran out may have some again.
func (s *Groups) CreditBack(c *Consumer) {
	c.starved = false
	s.dirty = true
}

// leave removes a consumer and ends its claims. An orderly leave releases them all. Otherwise an
// attempt is counted for each message that may have been started: those reported as begun, and at
// least the first Concurrency messages that were sent. An offer counts only if it was accepted. The
// rest are released.
func (s *Groups) leave(c *Consumer, orderly bool, delivered, begun uint64) {
	g := c.group
	if g == nil || g.work == nil {
		return
	}
	c.group = nil
	w := g.work
	w.consumers = slices.DeleteFunc(w.consumers, func(x *Consumer) bool { return x == c })
	type held struct {
		offset uint64
		claim  claim
	}
	var out []held
	for o, x := range w.claims {
		if x.to == c {
			out = append(out, held{o, x})
		}
	}
	slices.SortFunc(out, func(a, b held) int { return cmp.Compare(a.claim.handOut, b.claim.handOut) })
	working := 0
	for _, h := range out {
		started := h.claim.handOut <= begun || working < max(c.Concurrency, 1)
		if h.claim.suspect && c.Offers {
			started = !h.claim.offered
		}
		if !orderly && h.claim.handOut <= delivered && started {
			working++
			s.fail(g, h.offset, h.claim, s.asOf, batch.DeadAttempts, consumerLost)
		}
	}
	for _, h := range slices.Backward(out) { // so that the first is in front again
		if x, ok := w.claims[h.offset]; ok && x.to == c {
			s.requeue(g, h.offset, x)
		}
	}
	s.deactivate(g)
	s.dirty = true
}

// timeOut fails up to parkAtOnce expired claims. Later turns handle the rest.
func (s *Groups) timeOut(g *Group) {
	w := g.work
	for n := 0; n < parkAtOnce; {
		at := w.next()
		if at == 0 || at > s.asOf {
			return
		}
		r, other := w.deadlines.first()
		offset := r.offset
		c := w.claims[offset]
		if r.count--; r.count == 0 {
			w.deadlines.drop(other)
		} else {
			r.handOut, r.offset = r.handOut+1, r.offset+1
		}
		s.probe(g, c.to)
		if c.offered {
			s.requeue(g, offset, c)
			continue
		}
		s.fail(g, offset, c, s.asOf, batch.DeadAttempts, claimTimedOut)
		n++
	}
}

// parkAtOnce limits the claims of a group that time out in one turn.
const parkAtOnce = 4096
