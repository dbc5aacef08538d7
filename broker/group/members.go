// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Join makes a consumer one of a group.
func (s *Groups) Join(name string, c *Consumer) (*Joined, *code.Error) {
	g, err := s.named(name)
	if err != nil {
		return nil, err
	}
	if g.work != nil && len(g.work.consumers) >= s.limits.Consumers {
		return nil, code.New(code.TooMany, "group %q has reached its limit of %d consumers", name, s.limits.Consumers).
			With(code.DetailLimit, uint64(s.limits.Consumers))
	}
	s.begin(g)
	c.group, c.joinedAt = g, s.undo.sequence
	c.ackWait, c.revision = int64(g.settings.AckWait), g.revision
	s.awaited = max(s.awaited, c.joinedAt)
	g.work.consumers = append(g.work.consumers, c)
	s.dirty = true
	return &Joined{ID: g.id, Resets: g.resets, AckWait: int64(g.settings.AckWait)}, nil
}

// begin makes a group know what is outstanding.
func (s *Groups) begin(g *Group) {
	if g.work != nil {
		return
	}
	g.work = newWork()
	g.work.handedAt = s.asOf
	s.taking = append(s.taking, g)
	s.again(g)
}

// rest lets go of what is only needed while somebody consumes.
func (s *Groups) rest(g *Group) {
	if w := g.work; w == nil || len(w.consumers) > 0 || w.lookedAt != 0 && s.asOf < w.lookedAt+LookKept {
		return
	}
	g.work = nil
	s.charge(g, g.usage())
	s.taking = slices.DeleteFunc(s.taking, func(x *Group) bool { return x == g })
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
	for _, c := range s.dissolve(g) {
		c.Err = err
		s.fx.Gone = append(s.fx.Gone, c)
	}
}

// CreditBack says that a consumer that had none may have credit again.
func (s *Groups) CreditBack(c *Consumer) {
	c.starved = false
	s.dirty = true
}

// leave ends what a consumer has out. An orderly one gives it back. Of another one those attempts count that it may have
// been at: what it said that it had begun, and besides, in the order in which it was handed them, as many as it works on at a
// time. What was not sent to it, or lay behind that, was not tried.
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
		if !orderly && h.claim.handOut <= delivered && (h.claim.handOut <= begun || working < max(c.Concurrency, 1)) {
			working++
			s.fail(g, h.offset, h.claim, s.asOf, batch.DeadAttempts, consumerLost)
		}
	}
	for _, h := range slices.Backward(out) { // so that the first is in front again
		if x, ok := w.claims[h.offset]; ok && x.to == c {
			s.back(g, h.offset, x)
		}
	}
	s.rest(g)
	s.dirty = true
}

// timeOut ends the claims whose deadline has passed, some of them: the rest has its turn.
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
		s.fail(g, offset, c, s.asOf, batch.DeadAttempts, "its claim timed out")
		n++
	}
}

// parkAtOnce bounds the entries of one control batch that have texts.
const parkAtOnce = 4096
