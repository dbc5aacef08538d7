// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"cmp"
	"slices"

	"margay.dev/cluster/internal/history"
)

// checkAudit checks the final state against all responses: each message is either still present or
// has exactly one outcome.
func (c *checker) checkAudit(a *Audit) {
	g, ok := c.groups[a.Group]
	if !ok {
		c.report(Unusable, a.Group, Message{}, "the group was not declared")
		return
	}
	dead := map[Message]DeadLetter{}
	for _, d := range a.Dead {
		dead[d.Message] = d
		c.checkListed(a, d.Message, "a dead letter")
	}
	open := map[Message]bool{}
	for _, m := range a.Open {
		open[m] = true
		c.checkListed(a, m, "unsettled")
	}
	var all []Message
	for m := range c.wrote {
		if m.Shard == a.Shard && m.Offset >= a.From && m.Offset < a.To {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(x, y Message) int { return cmp.Compare(x.Offset, y.Offset) })
	for _, m := range all {
		d, isDead := dead[m]
		if key := c.wrote[m].Key; !g.selects(key) {
			if isDead || open[m] {
				c.report(Misrouted, a.Group, m, "is unsettled or a dead letter, but it has key %q", key)
			}
			continue
		}
		e := c.endsOf(a, m)
		e.judge(c, a, isDead, open[m])
		if isDead {
			c.checkDead(g, e, a, d)
		}
	}
	for m, p := range c.wrote {
		if m.Shard == a.Shard && m.Offset >= a.To && (p.Outcome == history.Acked || c.lines[lineKey{a.Group, m}] != nil) {
			c.report(Lost, a.Group, m, "%s, but the shard ends at %d", p, a.To)
		}
	}
}

// checkListed checks that a listed message was pushed.
func (c *checker) checkListed(a *Audit, m Message, as string) {
	if c.wrote[m] != nil {
		return
	}
	for i := range c.pushes {
		if c.pushes[i].Outcome == history.Unknown {
			return // it may be this push
		}
	}
	c.report(Phantom, a.Group, m, "is %s, but no client pushed it", as)
}

// ends collects a message's reported outcomes.
type ends struct {
	push  *push
	line  *line // nil if it was never delivered
	acked *settlement
	// rejected is a confirmed reject with no known later redrive.
	rejected *settlement
	// canceled and discarded record confirmed commands.
	canceled, discarded bool
	// may means that the message may have an unreported outcome.
	may       bool
	rejecting bool // a reject was attempted
}

func (c *checker) endsOf(a *Audit, m Message) *ends {
	e := &ends{push: c.wrote[m], line: c.lines[lineKey{a.Group, m}]}
	if p := e.push; p.TTL != 0 {
		lives := max(p.AppendTime, p.NotBefore) + p.TTL.Microseconds()
		e.may = a.NotAfter == 0 || lives <= a.NotAfter+c.skew
	}
	e.may = e.may || (a.Fresh && c.restarted(a.Group, e.push.began))
	for i := range c.commands {
		o := &c.commands[i]
		if o.denied() || !o.covers(a.Group, m) {
			continue
		}
		switch o.Order {
		case Cancel:
			e.may = true
			e.canceled = e.canceled || (o.whole() && !c.restarted(a.Group, o.began))
		case Discard:
			e.may = true
			e.discarded = e.discarded || (o.whole() && !c.restarted(a.Group, o.began))
		default:
		}
	}
	if e.line == nil {
		return e
	}
	for _, x := range e.line.everyClaim() {
		if x.Resets != a.Resets {
			continue
		}
		for _, s := range x.settles {
			e.rejecting = e.rejecting || e.line.mayRejectForSpace(s)
			switch {
			case e.line.denied(s):
			case s.Op == Ack && s.Outcome == history.Acked:
				if e.acked != nil && e.acked.Claim != s.Claim {
					c.report(TwoEnds, a.Group, m, "%s by delivery %d and by delivery %d", s, c.claims[e.acked.Claim].HandOut, x.HandOut)
				}
				e.acked = s
			case s.Op == Ack:
				e.may = true // it may have been applied
			case s.Op == Reject:
				e.rejecting = true
				if s.Outcome == history.Acked && !e.line.redriven(x.moment, int(^uint(0)>>1)) {
					e.rejected = s
				}
			default:
			}
		}
	}
	return e
}

// restarted reports whether a group may have restarted after a moment.
func (c *checker) restarted(group string, after int) bool {
	return slices.ContainsFunc(c.commands, func(o command) bool {
		return o.Order == Restart && o.covers(group, Message{}) && (o.ended == 0 || o.ended > after) && !o.denied()
	})
}

// whole reports whether the command affected every message that it names.
func (x *command) whole() bool {
	return x.outcome == history.Acked && x.Group != "" && x.Messages != nil && x.count == len(x.Messages)
}

// judge checks a message's reported outcomes against its final state.
func (e *ends) judge(c *checker, a *Audit, dead, open bool) {
	m := e.push.Message
	switch {
	case dead && open:
		c.report(TwoEnds, a.Group, m, "is both unsettled and a dead letter")
	case e.acked != nil && open:
		c.report(Undone, a.Group, m, "is still unsettled, but %s", e.acked)
	case e.acked != nil && dead:
		c.report(TwoEnds, a.Group, m, "is a dead letter, but %s", e.acked)
	case e.acked != nil && e.rejected != nil:
		c.report(TwoEnds, a.Group, m, "%s, and %s", e.acked, e.rejected)
	case e.rejected != nil && open:
		c.report(Undone, a.Group, m, "is still unsettled, but %s", e.rejected)
	case e.canceled && (open || dead):
		c.report(Undone, a.Group, m, "is still present, but was canceled")
	case e.canceled && e.acked != nil:
		c.report(TwoEnds, a.Group, m, "was canceled, and %s", e.acked)
	case e.discarded && dead:
		c.report(Undone, a.Group, m, "is a dead letter, but was discarded")
	case e.acked != nil || dead || open:
	case e.rejected != nil && !e.discarded && !e.may:
		c.report(Lost, a.Group, m, "is not a dead letter, but %s", e.rejected)
	case e.may || e.rejected != nil:
	case e.push.Outcome != history.Acked && e.line == nil: // never reported as stored
	default:
		c.report(Lost, a.Group, m, "%s; it is gone, but nothing ended it", e.push)
	}
}

// checkDead checks a dead letter's stated reason against its history.
func (c *checker) checkDead(g Group, e *ends, a *Audit, d DeadLetter) {
	switch d.Reason {
	case Rejected:
		if !e.rejecting {
			c.report(Dead, a.Group, d.Message, "is marked as rejected, but no consumer rejected it")
		}
	case Attempts:
		if g.MaxAttempts == 0 || d.Attempts < g.MaxAttempts {
			c.report(Dead, a.Group, d.Message, "had %d attempts of %d", d.Attempts, g.MaxAttempts)
		}
	case Expired:
		if e.push.TTL == 0 {
			c.report(Dead, a.Group, d.Message, "has expired without a TTL")
		}
	default:
		c.report(Dead, a.Group, d.Message, "has reason %d", d.Reason)
	}
	if e.line == nil || !g.Exact || d.Reason == Expired {
		return
	}
	if n := len(e.line.claims); n > 0 {
		if last := e.line.claims[n-1]; last.Resets == a.Resets && d.Attempts != last.Attempt {
			c.report(Dead, a.Group, d.Message, "had %d attempts, and %s", d.Attempts, last)
		}
	}
}
