// SPDX-License-Identifier: Apache-2.0

package queue

import "margay.dev/cluster/internal/history"

// reason is a set of possible causes of a claim's end.
type reason uint16

const (
	byAck reason = 1 << iota
	byNack
	byReject
	byRelease
	byPostponing
	byTime
	byLeaving // gracefully
	byDeath   // death of the consumer
	byLeader
	byCommand
)

// reasons returns everything that may have ended a claim before the given moment. notAfter is an
// upper bound on that moment's time.
func (c *checker) reasons(l *line, x *claim, before int, notAfter int64) (why reason) {
	for _, s := range x.settles {
		if s.began > before || l.kept(s) {
			continue
		}
		switch s.Op {
		case Ack:
			why |= byAck
		case Nack:
			why |= byNack
		case Reject:
			why |= byReject
		case Release:
			why |= byRelease
		case Postpone:
			why |= byPostponing
		default:
		}
	}
	for _, g := range c.left[consumerKey{x.Group, x.Consumer}] {
		switch {
		case g.moment > before:
		case g.orderly:
			why |= byLeaving
		default:
			why |= byDeath
		}
	}
	if l.Loses {
		why |= byCommand
	}
	for _, o := range l.commands {
		if o.began < before && (o.ended == 0 || o.ended > x.moment) && o.Order <= Restart && (o.Order != Redrive || l.WritesFail) {
			why |= byCommand
		}
	}
	if d := c.deadline(l, x, before); notAfter == 0 || d <= notAfter+c.skew {
		why |= byTime
	}
	return why
}

// denied reports whether a settlement certainly had no effect. If it was refused because the claim
// had ended, an earlier try of the same settlement may have ended it.
func (l *line) denied(s *settlement) bool {
	return (s.Outcome == history.Refused || s.Outcome == history.Fatal) && (l.Exact || !s.Ended)
}

// kept reports whether a claim outlives a settlement. One whose write failed may still have ended
// it.
func (l *line) kept(s *settlement) bool { return l.denied(s) && (s.Ended || !l.WritesFail) }

// deadline returns the earliest time at which a claim may expire, as known before a moment.
func (c *checker) deadline(l *line, x *claim, before int) int64 {
	delivered := x.NotBefore
	if l.push != nil {
		delivered = max(delivered, l.push.NotBefore, l.push.AppendTime)
	}
	d := delivered + l.AckWait.Microseconds()
	for _, s := range x.settles {
		if s.Op != Extend || s.began > before || s.Outcome == history.Refused || s.Outcome == history.Fatal {
			continue
		}
		wait := s.For
		if wait == 0 {
			wait = l.AckWait
		}
		next := s.Settlement.NotBefore + wait.Microseconds()
		if s.Outcome == history.Acked && s.ended < before {
			d = next
		} else {
			d = min(d, next)
		}
	}
	return d
}

func (c *checker) leaderEnded(shard uint32, after, before int) bool {
	for _, e := range c.ends {
		if e.shard == shard && e.moment > after && e.moment < before {
			return true
		}
	}
	return false
}

// accepted returns a confirmed settlement with one of the given ops, or nil.
func (x *claim) accepted(ops ...Op) *settlement {
	for _, s := range x.settles {
		for _, op := range ops {
			if s.Op == op && s.Outcome == history.Acked {
				return s
			}
		}
	}
	return nil
}

// mayBeUnstarted reports whether a timeout may have released the claim, instead of failing its attempt.
func (x *claim) mayBeUnstarted() bool { return x.Prefetched && x.accepted(Extend) == nil }

// redriven reports whether a message may have been redriven between two moments.
func (l *line) redriven(after, before int) bool {
	for _, o := range l.commands {
		if o.Order == Redrive && o.began < before && (o.ended == 0 || o.outcome == history.Unknown || o.ended > after) {
			return true
		}
	}
	return false
}

func (c *checker) checkLine(l *line) {
	floor := uint32(1) // lowest next attempt, given the confirmed nacks
	for i, x := range l.claims {
		if i > 0 && l.claims[i-1].Resets != x.Resets {
			floor = 1
		}
		if i > 0 && l.claims[i-1].Resets == x.Resets {
			before := l.claims[i-1]
			if l.redriven(before.moment, x.moment) {
				floor = 1
			} else {
				c.checkAttempt(l, before, x)
			}
			c.checkPair(l, before, x)
		} else if l.Exact && x.Attempt != 1 {
			c.report(Miscounted, l.group, l.Message, "%s, but it is the first delivery", x)
		}
		if x.Attempt < floor {
			c.report(Forgotten, l.group, l.Message, "%s, but the nack of attempt %d was confirmed", x, floor-1)
		}
		if s := x.accepted(Nack); s != nil {
			floor = max(floor, x.Attempt+1)
		}
		if l.MaxAttempts > 0 && x.Attempt > l.MaxAttempts {
			c.report(Beyond, l.group, l.Message, "%s of %d", x, l.MaxAttempts)
		}
		c.checkTime(l, x)
		c.checkDenied(l, i)
	}
}

// checkPair checks two consecutive claims on a message against the outcome of the first. A leader
// does not know its predecessors' deliveries: until it redelivers a message, the previous holder
// may acknowledge it.
func (c *checker) checkPair(l *line, a, b *claim) {
	if s := a.accepted(Ack, Nack, Reject, Release, Postpone); s != nil && s.began > b.moment {
		if s.Op != Ack || !c.leaderEnded(b.Shard, b.moment, s.ended) {
			c.report(Stolen, l.group, l.Message, "%s; then %s, and for the first claim %s", a, b, s)
		}
		return
	}
	if s := a.accepted(Ack); (s != nil && !c.leaderEnded(b.Shard, b.moment, s.ended)) ||
		(a.accepted(Reject) != nil && !l.redriven(a.moment, b.moment)) {
		c.report(Undone, l.group, l.Message, "%s, and %s; then %s", a, a.accepted(Ack, Reject), b)
		return
	}
	if a.Generation == b.Generation && c.reasons(l, a, b.moment, b.NotAfter) == 0 {
		c.report(Overlap, l.group, l.Message, "%s; then %s", a, b)
	}
}

// checkAttempt checks two claims' attempt numbers against the possible causes of the first one's
// end.
func (c *checker) checkAttempt(l *line, a, b *claim) {
	why := c.reasons(l, a, b.moment, b.NotAfter)
	if a.Generation != b.Generation {
		why |= byLeader
	}
	if s := a.accepted(Postpone); s != nil && s.began < b.moment && why&byCommand == 0 && l.Exact {
		why = byPostponing // nothing else can have ended the claim
	}
	counts := byNack | byTime | byDeath // also byReject and byAck, but no claim follows those
	mustCount := byNack | byTime
	if !l.Exact || a.mayBeUnstarted() { // a real consumer's start may not have arrived
		mustCount = byNack
	}
	kept := a.Generation == b.Generation && !l.WritesFail
	switch {
	case kept && b.Attempt < a.Attempt, kept && b.Attempt == a.Attempt && why != 0 && why&^mustCount == 0:
		c.report(Forgotten, l.group, l.Message, "%s; then %s", a, b)
	case why != 0 && why&counts == 0 && b.Attempt > a.Attempt, l.Exact && b.Attempt > a.Attempt+1:
		c.report(Miscounted, l.group, l.Message, "%s; then %s", a, b)
	}
	// A confirmed nack or postponement is what ended the claim, and its delay survives a change of leader.
	if s := a.accepted(Nack, Postpone); s != nil && s.began < b.moment && why&byCommand == 0 && b.NotAfter != 0 && s.Settlement.NotBefore != 0 {
		if due := s.Settlement.NotBefore + l.waits(a, s); b.NotAfter+c.skew < due {
			c.report(Early, l.group, l.Message, "%s, settled with a delay until %d; then, by %d, %s", a, due, b.NotAfter, b)
		}
	}
}

// waits returns a message's redelivery delay after a nack or postponement, in microseconds.
func (l *line) waits(x *claim, s *settlement) int64 {
	if s.For != 0 || s.Op == Postpone || len(l.Backoff) == 0 {
		return s.For.Microseconds()
	}
	return l.Backoff[min(int(x.Attempt), len(l.Backoff))-1].Microseconds()
}

// checkTime checks that a message is delivered neither before its delay has passed nor after its
// time to live. A redriven dead letter has no time to live.
func (c *checker) checkTime(l *line, x *claim) {
	p := l.push
	if p == nil {
		return
	}
	stored := max(p.AppendTime, p.NotBefore)
	due := stored + p.Delay.Microseconds()
	for _, o := range l.commands {
		if o.Order == Reschedule && o.began < x.moment {
			due = min(due, o.Due)
		}
	}
	if x.NotAfter != 0 && x.NotAfter+c.skew < due {
		c.report(Early, l.group, l.Message, "%s, by %d, but it is due at %d", x, x.NotAfter, due)
	}
	if p.TTL != 0 && p.AppendTime != 0 && !l.redriven(0, x.moment) && x.NotBefore-c.skew > p.AppendTime+p.TTL.Microseconds() {
		c.report(Late, l.group, l.Message, "%s, after %d, but it expires at %d", x, x.NotBefore, p.AppendTime+p.TTL.Microseconds())
	}
}

// settledBy reports whether another claim may have been acknowledged before a moment.
func (l *line) settledBy(x *claim, before int) bool {
	for _, other := range l.claims {
		for _, s := range other.settles {
			if other != x && s.Op == Ack && s.began < before && !l.denied(s) {
				return true
			}
		}
	}
	return false
}

// checkDenied checks that something had ended each claim that was refused as ended. A former
// leader's claim can still be acknowledged until the message is redelivered.
func (c *checker) checkDenied(l *line, i int) {
	x := l.claims[i]
	if !l.Exact {
		return
	}
	for _, s := range x.settles {
		if s.Outcome != history.Refused || !s.Ended || s.ended == 0 {
			continue
		}
		if c.leaderEnded(x.Shard, x.moment, s.ended) && (s.Op != Ack || l.WritesFail || (l.push != nil && l.push.TTL != 0)) {
			continue
		}
		if (i+1 < len(l.claims) && l.claims[i+1].moment < s.ended) || l.settledBy(x, s.ended) {
			continue
		}
		if c.reasons(l, x, s.ended, s.NotAfter) == 0 {
			c.report(Denied, l.group, l.Message, "%s, and %s", x, s)
		}
	}
}
