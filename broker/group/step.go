// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const retryCommand = time.Second

// Begin starts a step at the given shard time (us). The step's control batches take consecutive
// sequences starting at sequence, so the caller must already have rolled the segment if necessary.
func (s *Groups) Begin(at int64, sequence uint64) {
	s.env.asOf = max(s.env.asOf, at)
	s.env.fx = &Effects{}
	s.env.undo.on, s.env.undo.sequence = true, sequence
}

// End finishes a step and returns its effects.
func (s *Groups) End() *Effects {
	s.env.undo.on = false
	fx := s.env.fx
	s.env.fx = nil
	return fx
}

// SettleTokens settles claims within a step and returns those that were refused.
func (s *Groups) SettleTokens(x *Settlement) ([]Failed, *code.Error) {
	g := s.groups.byID[x.Group]
	if g == nil {
		return nil, errNoGroup()
	}
	if g.throttle != nil {
		return g.throttle.settle(x)
	}
	return g.settle(x)
}

// Extend extends claims within a step and returns those that were refused.
func (s *Groups) Extend(x *Extension) ([]Failed, *code.Error) {
	g := s.groups.byID[x.Group]
	if g == nil {
		return nil, errNoGroup()
	}
	return g.extend(x)
}

// Leave removes a consumer and ends its claims, within a step. Unless the leave is orderly,
// delivered is the highest delivery number that it was sent.
func (s *Groups) Leave(c *Consumer, orderly bool, delivered uint64) {
	if g := c.group; g != nil && g.work != nil {
		g.wake()
		g.work.dispatcher.leave(c, orderly, delivered)
		s.groups.deactivate(g)
	}
}

// Command applies a command, within a step.
func (s *Groups) Command(x *Command) (*Done, *code.Error) {
	defer s.env.tierIndex.followSettings()
	done, err := s.commands.apply(x)
	if err == nil {
		s.reaper.commanded(x)
	}
	return done, err
}

// Scanned accepts the result of a [Scan], within a step.
func (s *Groups) Scanned(x *Scanned) {
	switch v, g := s.env, x.Scan.Group; {
	case g != nil && g.work != nil && g.scanner.accept(v, x):
		g.work.loader.scanned(x)
	case v.router.scanner.accept(v, x):
		v.router.scanned(x)
	case v.expiryScan.scanner.accept(v, x):
		v.expiryScan.scanned(x)
	case v.tierIndex.scanner.accept(v, x):
		v.tierIndex.scanned(x)
	case v.delayIndex.scanner.accept(v, x):
		v.delayIndex.scanned(x)
	}
}

// Due reports whether expired claims, messages or groups, or an excess of jobs, need to be recorded at the given time.
func (s *Groups) Due(at int64) bool {
	if s.env.readOnly {
		return false
	}
	if len(s.env.expired) > 0 || s.reaper.mayDelete(at) {
		return true
	}
	for _, g := range s.env.awake.list {
		if next := g.work.claims.next(); next != 0 && next <= at {
			return true
		}
		if g.mustRenewExcess(at) {
			return true
		}
	}
	return false
}

// Wants reports whether [Groups.Turn] has work at the given time.
func (s *Groups) Wants(at int64) bool { return s.env.dirty || (s.wake != 0 && s.wake <= at) }

// Turn expires claims and messages, requests scans and delivers messages, within a step. It appends
// entries only if mayAppend is true.
func (s *Groups) Turn(mayAppend bool) {
	if mayAppend {
		for _, g := range s.env.awake.list {
			g.work.claims.timeOut()
			g.renewExcess()
		}
		s.env.expiryScan.settleExpired()
	}
	s.reaper.turn(mayAppend)
	s.env.router.turn()
	s.env.calls.turn(s.groups)
	s.env.expiryScan.beginIfDue()
	s.env.tierIndex.turn()
	s.env.delayIndex.turn()
	s.groups.finishDeletions()
	s.fireThrottleTimers()
	s.env.scanning = 0
	for _, g := range s.env.awake.list {
		if g.scanner.running() {
			s.env.scanning++
		}
	}
	for i := 0; i < len(s.env.awake.list); i++ {
		g := s.env.awake.list[i]
		if g.suspended() {
			continue
		}
		g.serve()
		if s.groups.deactivate(g); g.work == nil {
			i--
		}
	}
	s.env.awake.dropIdle()
	if s.Filtered() { // a loader may have reached the end of what is routed
		s.env.router.requestScan()
	}
	s.env.dirty = false
	s.wake = s.next()
	s.pulse = s.nextPulse()
}

// Stall suspends delivery until the pending batch with the given sequence commits or is rolled back.
// Consumers cannot settle meanwhile, so each delivery would time out and use up an attempt.
func (s *Groups) Stall(sequence uint64) {
	s.env.stalled = sequence + 1
	s.env.awaited = max(s.env.awaited, s.env.stalled)
}

// Next returns when [Groups.Turn] next has work if no event arrives (us), or 0 for never.
func (s *Groups) Next() int64 { return s.wake }

func (s *Groups) next() int64 {
	at := never
	soonest := func(t int64) { at = min(at, orNever(t)) }
	if !s.env.expiryScan.blocked() { // the end of what blocks it causes a turn
		soonest(s.env.expiryScan.at)
	}
	soonest(s.env.tierIndex.reviewAt)
	soonest(s.env.delayIndex.reviewAt)
	soonest(s.env.router.scanner.retryAt)
	soonest(s.reaper.next())
	soonest(s.env.calls.next())
	if len(s.env.expired) > 0 && !s.env.readOnly {
		soonest(1)
	}
	for _, t := range s.env.throttles {
		at = min(at, t.nextTimer())
	}
	for _, g := range s.env.awake.list {
		if g.suspended() {
			continue
		}
		w := g.work
		soonest(w.loader.reloadAt)
		soonest(w.loader.pollAt)
		soonest(w.backlog.later.due())
		soonest(w.claims.next())
		if g.throttle != nil {
			at = min(at, g.throttle.nextDelivery())
		}
		if g.orphanWait.until > s.env.asOf {
			soonest(g.orphanWait.until)
		}
		if w.loader.scanAfter > s.env.asOf {
			soonest(w.loader.scanAfter)
		}
		if len(w.dispatcher.consumers) == 0 {
			soonest(w.lookedAt + LookKept)
		}
	}
	if at == never {
		return 0
	}
	return int64(at)
}

// Commit reports that the batches below mark are committed.
func (s *Groups) Commit(mark uint64) {
	s.env.undo.commit(mark)
	s.env.dirty = s.env.dirty || s.env.mark < s.env.awaited
	s.env.mark = mark
	waiting := s.env.freeing
	s.env.freeing = nil
	for _, g := range waiting {
		g.freeCommitted(mark)
	}
}

// Cut rolls back the batches from sequence at onwards. It first revokes hands, the deliveries that
// the caller has not yet sent.
func (s *Groups) Cut(at uint64, deliveries []Hand) {
	s.env.stalled = min(s.env.stalled, at)
	s.recall(deliveries)
	// The expiry scan finds expired messages again, but no loader goes back for a hidden one.
	s.env.expired = slices.DeleteFunc(s.env.expired, func(x expiredMessage) bool { return !x.item.hidden })
	touched := s.env.undo.cut(at)
	s.groups.dropUncreated()
	s.groups.wakeAll()
	s.env.router.changes++ // it may have undone settlements
	s.reaper.restart()
	for _, g := range s.groups.inOrder() {
		for n := len(g.freed); n > 0 && g.freed[n-1].sequence >= at; n-- {
			g.freed = g.freed[:n-1]
		}
		if g.throttle != nil {
			g.throttle.cut(at)
		}
		if g.work != nil {
			for _, c := range g.work.dispatcher.consumers {
				c.joinedAt = min(c.joinedAt, at)
			}
		}
		if touched[g] && g.filtered() { // the router has ignored what the undone entries had passed
			g.reroute(g.cursor())
		}
		if touched[g] {
			g.reload()
		}
	}
	s.env.expiryScan.schedule()
	s.env.dirty = true
}

// recall requeues unsent deliveries in reverse, which restores their order.
func (s *Groups) recall(deliveries []Hand) {
	for _, h := range slices.Backward(deliveries) {
		g := h.To.group
		if g == nil || g.work == nil {
			continue
		}
		if h.AckWait != 0 { // repeat the notice
			g.revision++
		}
		for _, it := range slices.Backward(h.Items) {
			if c, ok := g.work.claims.byOffset.get(it.Offset); ok && c.deliveryID == it.HandOut {
				g.work.claims.requeue(it.Offset, c)
			}
		}
	}
}

// Bounds sets the log's committed offset range to [start, end).
func (s *Groups) Bounds(start, end uint64) {
	s.env.log.start, s.env.log.end = start, max(s.env.log.end, end)
	s.env.dropped.forgetBelow(start)
	s.env.delayIndex.deletedBelow(start)
	s.env.calls.deadlines.forgetDeleted(&s.env.log)
	if s.Filtered() {
		s.env.router.dropDeleted()
		s.env.dirty = true // the start may have overtaken unrouted offsets
	}
}

// Open starts leading the shard at the given shard time.
func (s *Groups) Open(at int64) {
	s.env.asOf = max(s.env.asOf, at)
	for _, g := range s.groups.byID {
		g.takeover = takeover{until: g.inheritedJobsEnd(), end: s.env.log.end}
		g.syncThrottle()
		g.inheritSlots()
		g.inheritOrphans()
		g.charge(g.usage())
	}
	s.reaper.restart()
	if len(s.groups.byID) > 0 {
		s.env.expiryScan.schedule()
	}
	s.env.dirty = true
}

// Lose records, within a step, that the log deletes the messages below an offset, except those for
// which kept returns true. They are counted as lost and are not delivered again. Their claims
// continue; see orphans.go.
func (s *Groups) Lose(below uint64, kept func(offset uint64) bool) {
	s.deleteBelow(below, kept, byLimit)
}

// Trim is like [Groups.Lose], but also ends the claims of the messages.
func (s *Groups) Trim(below uint64, kept func(offset uint64) bool) {
	s.deleteBelow(below, kept, byTrim)
}

// Supersede is like [Groups.Lose] for a cache's compaction. It deletes no key's current value, so the messages
// count as expired, and the dead letters as discarded.
func (s *Groups) Supersede(below uint64, kept func(offset uint64) bool) {
	s.deleteBelow(below, kept, asObsolete)
}

func (s *Groups) deleteBelow(below uint64, kept func(offset uint64) bool, why deletion) {
	was := s.env.log.gone
	first := s.env.log.first()
	s.env.log.gone = max(s.env.log.gone, below)
	s.env.undo.note(nil, func() { s.env.log.gone = was })
	var relocated relocations
	if s.env.log.relocated != nil && s.Lowest() < below { // the list takes long in a large cache
		relocated.offsets = span{0, first}
		s.env.log.relocated.Below(below, func(m Message) bool {
			if kept(m.Offset) {
				relocated.kept = append(relocated.kept, m.Offset)
			} else {
				relocated.deleted = append(relocated.deleted, m.Offset)
			}
			return true
		})
	}
	for _, g := range s.groups.inOrder() {
		g.lose(0, below, kept, &relocated, why)
	}
}

// Committed makes a newly committed batch of records available to the groups, or passes them a skip.
func (s *Groups) Committed(b batch.Batch) {
	if b.Scheduled() {
		s.env.expiryScan.schedule()
	}
	s.env.delayIndex.committed(b)
	s.env.log.end = b.NextOffset()
	s.env.tierIndex.committed(b)
	if b.IsSkip() { // settling it appends an entry, so the loaders must read it in a later step
		s.env.dirty = true
		return
	}
	s.env.router.committed(b)
	for _, g := range s.env.awake.list {
		if !g.filtered() && g.work.loader.loaded && g.work.loader.scan == b.BaseOffset() {
			g.work.loader.loadBatch(b, b.BaseOffset(), nil)
			s.env.dirty = true
		}
	}
}

// Join adds a consumer to a group. It must be called within a step.
func (s *Groups) Join(name string, c *Consumer) (*Joined, *code.Error) {
	g, err := s.groups.named(name)
	if err != nil {
		return nil, err
	}
	if err := g.checkPermits(c.Keys); err != nil {
		return nil, err
	}
	if g.work != nil && len(g.work.dispatcher.consumers) >= s.env.limits.Consumers {
		return nil, code.New(code.TooMany, "group %q has reached its limit of %d consumers", name, s.env.limits.Consumers).
			With(code.DetailLimit, uint64(s.env.limits.Consumers))
	}
	s.groups.activate(g)
	g.work.dispatcher.join(c)
	return &Joined{ID: g.id, Resets: g.resets, AckWait: int64(g.settings.AckWait), Created: g.createdIfTemporary()}, nil
}
