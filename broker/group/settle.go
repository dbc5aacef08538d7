// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// backoff returns when a failed message is due again (us).
func (s *state) backoff(now int64, attempts uint32, after int64) int64 {
	if after > 0 {
		return now + after
	}
	b := s.settings.Backoff
	if len(b) == 0 {
		return now
	}
	return now + int64(b[min(int(attempts)-1, len(b)-1)])
}

func errNoGroup() *code.Error {
	return code.New(code.NotFound, "the group was deleted")
}

// settle applies each token and returns those that were refused, which have no effect.
func (g *Group) settle(x *Settlement) ([]Failed, *code.Error) {
	var (
		failed   []Failed
		acked    []batch.OffsetRange
		lost     []batch.OffsetRange
		released []ended
	)
	unlocks := len(g.freed)
	for i := range x.Tokens {
		t := &x.Tokens[i]
		if t.Op == ErrorReply && !g.env.calls.awaits(g, t.Offset) {
			if !g.rejectInstead(x, t) {
				failed = append(failed, Failed{Index: i, Code: code.NoLongerOwner})
			}
			continue
		}
		if g.cannotStoreReply(x, t) {
			failed = append(failed, Failed{Index: i, Code: g.rejectForSpace(x, t)})
			continue
		}
		if t.Count > 1 && g.work != nil { // the count is the client's, so the claims must bound it
			g.ended = slices.Grow(g.ended, min(int(t.Count), g.work.claims.byOffset.len()))
		}
		for sub := range max(t.Count, 1) {
			offset := t.Offset + uint64(sub)
			c, ok := g.holder(x, offset, t.HandOut+uint64(sub), t.acks())
			if !ok {
				failed = append(failed, Failed{Index: i, Sub: int(sub), Code: code.NoLongerOwner})
				continue
			}
			if t.acks() {
				g.storeReply(x, t)
				g.done(offset, c)
				acked = appendOffset(acked, offset)
				continue
			}
			if t.Op == Nack || t.Op == Reject {
				g.notDone(t, offset, c)
				continue
			}
			if t.Op == Postpone {
				g.work.claims.putOff(offset, c, g.env.asOf+t.After)
				continue
			}
			if t.Missing && g.env.log.inHole(offset) {
				lost = appendOffset(lost, offset)
				g.done(offset, c)
				continue
			}
			g.work.claims.byOffset.remove(offset) // so that a repeated token is refused
			released = append(released, ended{offset, c})
		}
	}
	for _, e := range slices.Backward(released) { // so that the first is in front again
		g.work.claims.requeue(e.offset, e.claim)
	}
	if len(lost) > 0 { // a scan does not settle retries and redriven dead letters
		g.restoreOnRollback()
		g.add(batch.Settled{Group: g.id, How: batch.SettledLost, Ranges: joined(lost)})
	}
	if len(acked) > 0 {
		g.restoreOnRollback()
		g.add(batch.Settled{Group: g.id, How: batch.SettledAcked, Ranges: joined(acked)})
		if g.parkedOld {
			g.dropLater()
			g.parkedOld = false
		}
	}
	for i := unlocks; i < len(g.freed); i++ { // after large replies, the ack is in a later batch
		g.freed[i].sequence = g.env.undo.sequence
	}
	return failed, nil
}

func appendOffset(rs []batch.OffsetRange, offset uint64) []batch.OffsetRange {
	if n := len(rs); n > 0 && rs[n-1].To == offset {
		rs[n-1].To++
		return rs
	}
	return append(rs, batch.OffsetRange{From: offset, To: offset + 1})
}

// done ends the claim of an acknowledged or lost message.
func (g *Group) done(offset uint64, c claim) {
	g.freeLater(c.key)
	if c.to != nil {
		g.work.claims.endWith(offset, c)
	}
}

// notDone applies a nack or a rejection.
func (g *Group) notDone(t *Token, offset uint64, c claim) {
	if t.Op == Reject {
		g.work.claims.fail(offset, c, 0, batch.DeadRejected, t.Reason)
		return
	}
	g.work.claims.fail(offset, c, g.backoff(g.env.asOf, c.attempts+1, t.After), batch.DeadAttempts, t.Reason)
}

// holder returns the claim that a token names. Claims do not survive a change of leader, so an ack
// from an earlier generation is accepted if the message is outstanding and has not been
// redelivered.
func (g *Group) holder(x *Settlement, offset, deliveryID uint64, ack bool) (c claim, ok bool) {
	switch {
	case x.Resets != g.resets || x.Generation > g.env.generation || offset >= g.env.log.end:
		return c, false
	case x.Generation == g.env.generation:
		if g.work == nil {
			return c, false
		}
		c, ok = g.work.claims.byOffset.get(offset)
		return c, ok && c.deliveryID == deliveryID
	case !ack || g.delivered.has(offset) || !g.outstanding(offset):
		return c, false
	}
	g.delivered.add(offset, offset+1) // refuse a second ack
	g.undo.note(func() { g.delivered.remove(offset, offset+1) })
	if a, parked := g.parked[offset]; parked {
		g.parkedOld = true
		if a.Retry {
			c.key = a.Key
		}
	}
	return c, true
}

// Holds returns an error unless every token of a settlement attached to a publish names a current
// claim. The records and the settlement are stored atomically.
func (s *Groups) Holds(x *batch.Settlement) *code.Error {
	g := s.groups.byID[x.Group]
	if g == nil {
		return errNoGroup()
	}
	return g.checkClaims(x)
}

func (g *Group) checkClaims(x *batch.Settlement) *code.Error {
	seen := make(map[uint64]bool, len(x.Tokens))
	for i := range x.Tokens {
		t := &x.Tokens[i]
		ok := x.Resets == g.resets && x.Generation == g.env.generation && g.work != nil && !seen[t.Offset]
		if ok {
			c, claimed := g.work.claims.byOffset.get(t.Offset)
			ok = claimed && c.deliveryID == t.HandOut
		}
		seen[t.Offset] = true
		if !ok {
			return code.New(code.NoLongerOwner, "the claim of message %d has ended: nothing was stored", t.Offset).
				With(code.DetailIndex, uint64(i))
		}
	}
	return nil
}

// Settle applies the settlement attached to the batch being appended at sequence. [Groups.Holds]
// must have accepted it.
func (s *Groups) Settle(sequence uint64, x *batch.Settlement) {
	s.env.undo.on, s.env.undo.sequence = true, sequence
	g := s.groups.byID[x.Group]
	for i := range x.Tokens {
		if c, ok := g.work.claims.byOffset.get(x.Tokens[i].Offset); ok {
			g.done(x.Tokens[i].Offset, c)
		}
	}
	g.restoreOnRollback()
	g.apply(settledBy(x), false)
	s.env.undo.on = false
}

// settledBy converts a settlement attached to a publish into an entry.
func settledBy(x *batch.Settlement) batch.Settled {
	var rs []batch.OffsetRange
	for i := range x.Tokens {
		rs = appendOffset(rs, x.Tokens[i].Offset)
	}
	return batch.Settled{Group: x.Group, How: batch.SettledAcked, Ranges: joined(rs)}
}

// ReplaySettlement applies the settlement attached to a batch read from the log.
func (s *Groups) ReplaySettlement(x *batch.Settlement) { s.Replay(settledBy(x), false) }

func (g *Group) extend(x *Extension) ([]Failed, *code.Error) {
	var failed []Failed
	of := Settlement{Group: x.Group, Resets: x.Resets, Generation: x.Generation}
	for i := range x.Tokens {
		t := &x.Tokens[i]
		for sub := range max(t.Count, 1) {
			offset, deliveryID := t.Offset+uint64(sub), t.HandOut+uint64(sub)
			c, ok := g.holder(&of, offset, deliveryID, false)
			if !ok {
				failed = append(failed, Failed{Index: i, Sub: int(sub), Code: code.NoLongerOwner})
				continue
			}
			span := x.For
			if span <= 0 {
				span = g.ackWaitFor(c.to)
			}
			if g.env.asOf+span < c.deadline {
				g.env.dirty = true // the next turn schedules the earlier expiry
			}
			if c.awaitsStart() { // later extensions must not hide how long the message has run
				c.started = g.env.asOf
			}
			c.extended = true
			c.deadline = g.env.asOf + span
			c.offered, c.prefetched = false, false // the consumer may start the message from now on
			g.work.claims.set(offset, c)
		}
	}
	return failed, nil
}
