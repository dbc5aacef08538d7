// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const retryCommand = time.Second

// Begin starts a step at the given shard time (us). The step's control batches take consecutive
// sequences starting at sequence, so the caller must already have rolled the segment if necessary.
func (s *Groups) Begin(at int64, sequence uint64) {
	s.asOf = max(s.asOf, at)
	s.fx = &Effects{}
	s.undo.on, s.undo.sequence = true, sequence
}

// End finishes a step and returns its effects.
func (s *Groups) End() *Effects {
	s.undo.on = false
	fx := s.fx
	s.fx = nil
	return fx
}

// SettleTokens settles claims within a step and returns those that were refused.
func (s *Groups) SettleTokens(x *Settlement) ([]Failed, *code.Error) { return s.settle(x) }

// Extend extends claims within a step and returns those that were refused.
func (s *Groups) Extend(x *Extension) ([]Failed, *code.Error) { return s.extend(x) }

// Leave removes a consumer and ends its claims, within a step. Unless the leave is orderly,
// delivered and begun are the highest delivery numbers that it was sent and had started.
func (s *Groups) Leave(c *Consumer, orderly bool, delivered, begun uint64) {
	s.leave(c, orderly, delivered, begun)
}

// Command applies a command, within a step.
func (s *Groups) Command(x *Command) (*Done, *code.Error) { return s.command(x) }

// Scanned accepts the result of a [Scan], within a step.
func (s *Groups) Scanned(x *Scanned) { s.scanned(x) }

// Due reports whether expired claims or messages need to be recorded at the given time.
func (s *Groups) Due(at int64) bool {
	if len(s.expired) > 0 {
		return true
	}
	for _, g := range s.active {
		if next := g.work.next(); next != 0 && next <= at {
			return true
		}
	}
	return false
}

// Wants reports whether [Groups.Turn] has work at the given time.
func (s *Groups) Wants(at int64) bool { return s.dirty || s.wake != 0 && s.wake <= at }

// Turn expires claims and messages, requests scans and delivers messages, within a step. It appends
// entries only if mayAppend is true.
func (s *Groups) Turn(mayAppend bool) {
	if mayAppend {
		for _, g := range s.active {
			s.timeOut(g)
		}
		s.settleExpired()
	}
	s.sweepDue()
	s.finishDeletions()
	s.scanning = 0
	for _, g := range s.active {
		if g.work.scanning != 0 {
			s.scanning++
		}
	}
	for i := 0; i < len(s.active); i++ {
		g := s.active[i]
		if s.suspended(g) {
			continue
		}
		if at := g.work.reloadAt; at != 0 && at <= s.asOf {
			s.reload(g)
		}
		s.limitParked(g)
		s.notify(g)
		s.wantScan(g)
		s.dispatch(g)
		s.wantScan(g)
		s.reportDamage(g)
		s.charge(g, g.usage())
		g.work.pruneDeadlines()
		if g.handed.len() > maxHanded {
			g.handed.add(0, g.passed.low)
		}
		if s.deactivate(g); g.work == nil {
			i--
		}
	}
	s.dirty = false
	s.wake = s.next()
}

// suspended reports whether g waits for its creation, reset or deletion to commit, or for a stall
// to end.
func (s *Groups) suspended(g *Group) bool { return s.mark < g.stableAt || s.mark < s.stalled }

// Stall suspends delivery until the pending batch with the given sequence commits or is rolled back.
// Consumers cannot settle meanwhile, so each delivery would time out and use up an attempt.
func (s *Groups) Stall(sequence uint64) {
	s.stalled = sequence + 1
	s.awaited = max(s.awaited, s.stalled)
}

// Next returns when [Groups.Turn] next has work if no event arrives (us), or 0 for never.
func (s *Groups) Next() int64 { return s.wake }

func (s *Groups) next() int64 {
	at := int64(math.MaxInt64)
	soonest := func(t int64) {
		if t != 0 {
			at = min(at, t)
		}
	}
	soonest(s.sweep.at)
	if len(s.expired) > 0 {
		soonest(1)
	}
	for _, g := range s.active {
		if s.suspended(g) {
			continue
		}
		w := g.work
		soonest(w.reloadAt)
		soonest(w.pollAt)
		soonest(w.later.due())
		soonest(w.next())
		if w.scanAfter > s.asOf {
			soonest(w.scanAfter)
		}
		if len(w.consumers) == 0 {
			soonest(w.lookedAt + LookKept)
		}
	}
	if at == math.MaxInt64 {
		return 0
	}
	return at
}

// Commit reports that the batches below mark are committed.
func (s *Groups) Commit(mark uint64) {
	s.undo.commit(mark)
	s.dirty = s.dirty || s.mark < s.awaited
	s.mark = mark
	waiting := s.freeing
	s.freeing = nil
	for _, g := range waiting {
		n := 0
		for n < len(g.freed) && g.freed[n].sequence < mark {
			g.free(g.freed[n].key)
			n++
		}
		s.dirty = s.dirty || n > 0
		rest := g.freed[n:]
		g.freed = nil
		s.addFreed(g, rest...)
	}
}

// Cut rolls back the batches from sequence at onwards. It first revokes hands, the deliveries that
// the caller has not yet sent.
func (s *Groups) Cut(at uint64, hands []Hand) {
	s.stalled = min(s.stalled, at)
	s.recall(hands)
	s.expired = nil
	touched := s.undo.cut(at)
	s.dropUncreated()
	for _, g := range s.inOrder() {
		for n := len(g.freed); n > 0 && g.freed[n-1].sequence >= at; n-- {
			g.freed = g.freed[:n-1]
		}
		if g.work != nil {
			for _, c := range g.work.consumers {
				c.joinedAt = min(c.joinedAt, at)
			}
		}
		if touched[g] {
			s.reload(g)
		}
	}
	s.sweep.schedule(s.asOf)
	s.dirty = true
}

// recall requeues unsent deliveries in reverse, which restores their order.
func (s *Groups) recall(hands []Hand) {
	for _, h := range slices.Backward(hands) {
		g := h.To.group
		if g == nil || g.work == nil {
			continue
		}
		if h.AckWait != 0 { // repeat the notice
			g.revision++
		}
		for _, it := range slices.Backward(h.Items) {
			if c, ok := g.work.claims[it.Offset]; ok && c.handOut == it.HandOut {
				s.requeue(g, it.Offset, c)
			}
		}
	}
}

// dropUncreated deactivates groups whose creation was rolled back. Pending joins fail with the same
// rollback.
func (s *Groups) dropUncreated() {
	s.active = slices.DeleteFunc(s.active, func(g *Group) bool {
		if s.byID[g.id] == g || slices.Contains(s.deleting, g) {
			return false
		}
		s.removeConsumers(g)
		g.work = nil
		return true
	})
}

// Bounds sets the log's committed offset range to [start, end).
func (s *Groups) Bounds(start, end uint64) {
	s.start, s.end = start, max(s.end, end)
}

// first returns the log's start, including pending deletions. A group that started earlier would
// wait forever for messages that are about to be deleted.
func (s *Groups) first() uint64 { return max(s.start, s.gone) }

// Open starts leading the shard at the given shard time.
func (s *Groups) Open(at int64) {
	s.asOf = max(s.asOf, at)
	for _, g := range s.byID {
		s.charge(g, g.usage())
	}
	if len(s.byID) > 0 {
		s.sweep.schedule(s.asOf)
	}
	s.dirty = true
}

// Lose records, within a step, that the log deletes the messages below an offset, except those for
// which kept returns true. They are counted as lost and are not delivered again.
func (s *Groups) Lose(below uint64, kept func(offset uint64) bool) {
	was := s.gone
	s.gone = max(s.gone, below)
	s.undo.note(nil, func() { s.gone = was })
	var carried []uint64
	if s.carried != nil {
		s.carried.Below(below, func(m Message) bool {
			if kept(m.Offset) {
				carried = append(carried, m.Offset)
			}
			return true
		})
	}
	for _, g := range s.inOrder() {
		var lost []batch.OffsetRange
		for gap := range g.passed.gaps(0, below) {
			lost = notKept(lost, gap, carried)
		}
		for _, o := range sortedKeys(g.parked) {
			if o < below && !kept(o) {
				lost = append(lost, batch.OffsetRange{From: o, To: o + 1})
				if a := g.parked[o]; a.Retry && !s.claimed(g, o) {
					s.freeLater(g, a.Key)
				}
			}
		}
		for _, o := range sortedKeys(g.dead) {
			if o < below && !kept(o) {
				s.removeDead(g.dead[o], batch.DeadLost)
			}
		}
		if len(lost) == 0 {
			continue
		}
		lost = joined(lost)
		s.add(batch.Settled{Group: g.id, How: batch.SettledLost, Ranges: lost})
		if g.work == nil {
			continue
		}
		for _, o := range sortedKeys(g.work.claims) {
			if !g.outstanding(o) {
				c := g.work.claims[o]
				s.freeLater(g, c.key)
				s.endClaim(g, o, c)
				g.revision++
			}
		}
		g.dropLater()
	}
}

// notKept appends the parts of gap that are not in carried, which must be sorted.
func notKept(lost []batch.OffsetRange, gap span, carried []uint64) []batch.OffsetRange {
	at := gap.from
	i, _ := slices.BinarySearch(carried, gap.from)
	for ; i < len(carried) && carried[i] < gap.to; i++ {
		if carried[i] > at {
			lost = append(lost, batch.OffsetRange{From: at, To: carried[i]})
		}
		at = carried[i] + 1
	}
	if at < gap.to {
		lost = append(lost, batch.OffsetRange{From: at, To: gap.to})
	}
	return lost
}
