// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"cmp"
	"fmt"
	"slices"

	"margay.dev/cluster/internal/history"
)

// result is a call's outcome as its caller sees it.
type result struct {
	state CallState
	reply string
}

func (r result) String() string {
	if r.state == CallReplied {
		return fmt.Sprintf("the reply %.40q", r.reply)
	}
	return fmt.Sprintf("%q", r.state)
}

func (a *await) result() result { return result{a.State, a.Reply} }

// ending is an event that may have ended a call's message in its group. The first that took effect
// decides the outcome.
type ending struct {
	result
	claim     *claim // nil unless a delivery led to it
	began     int    // a moment before it took effect
	notBefore int64  // a lower bound on the time at which it did
	confirmed int    // the moment of its confirmation, or 0 if it may not have happened
	notAfter  int64  // an upper bound on the time of that confirmation
}

// callHistory is all that happened to a call.
type callHistory struct {
	*push
	group   Group
	line    *line // nil if the call's group never delivered it
	endings []ending
}

// checkCalls checks the responses to the requests for outcomes.
func (c *checker) checkCalls() {
	awaits := make([][]*await, len(c.pushes))
	for i := range c.awaits {
		switch a := &c.awaits[i]; {
		case a.State == CallUnknown:
		case a.Push < 0 || int(a.Push) >= len(c.pushes) || c.pushes[a.Push].Outcome != history.Acked:
			c.report(Unusable, "", Message{}, "a client got %s for a push that was not acknowledged", a.result())
		case c.checkAccess(&c.pushes[a.Push], a):
			awaits[a.Push] = append(awaits[a.Push], a)
		}
	}
	for i := range c.pushes {
		p := &c.pushes[i]
		if p.Call.Group == "" || p.Outcome != history.Acked {
			continue
		}
		switch g, declared := c.groups[p.Call.Group]; {
		case !declared:
			c.report(Unusable, p.Call.Group, p.Message, "the group was not declared")
		case !g.selects(p.Key):
			c.report(Misrouted, p.Call.Group, p.Message, "is a call of the group, but it has key %q", p.Key)
		case len(awaits[i]) > 0:
			c.checkCall(c.callHistoryOf(p, g), awaits[i])
		}
	}
}

// checkAccess reports whether a request was entitled to an outcome. If not, it must have found none.
func (c *checker) checkAccess(p *push, a *await) bool {
	switch {
	case p.Call.Group != "" && !a.Stranger:
		return true
	case a.State == CallNotFound:
	case p.Call.Group == "":
		c.report(WrongOutcome, "", p.Message, "is no call, but a client got %s", a.result())
	default:
		c.report(Disclosed, p.Call.Group, p.Message, "%s, and another publisher got %s", p, a.result())
	}
	return false
}

// checkCall checks the responses that a call's owner got.
func (c *checker) checkCall(h *callHistory, awaits []*await) {
	slices.SortFunc(awaits, func(x, y *await) int { return cmp.Compare(x.ended, y.ended) })
	firsts := c.possibleFirsts(h)
	var known *await // the first response with an outcome
	for _, a := range awaits {
		switch {
		case a.State == CallNotFound:
			c.checkKept(h, firsts, a)
		case a.State == CallPending && known != nil && known.ended < a.began:
			c.report(TwoOutcomes, h.Call.Group, h.Message, "its caller got %s, and later it was pending", known.result())
		case a.State == CallPending:
			c.checkPending(h, a)
		case known == nil:
			known = a
			firsts = slices.DeleteFunc(firsts, func(e ending) bool { return e.result != a.result() || !c.mayPrecede(&e, a) })
			if len(firsts) == 0 {
				c.report(WrongOutcome, h.Call.Group, h.Message, "its caller got %s, %s", a.result(), h.explain(a))
				return
			}
		case a.result() != known.result():
			c.report(TwoOutcomes, h.Call.Group, h.Message, "its caller got %s, and then %s", known.result(), a.result())
		}
	}
}

// explain returns why a response's outcome cannot be the call's.
func (h *callHistory) explain(a *await) string {
	if slices.ContainsFunc(h.endings, func(e ending) bool { return e.result == a.result() }) {
		return "but that cannot have been the message's first ending"
	}
	return "but nothing in its group ended the message in that way"
}

// mayPrecede reports whether an ending may have taken effect before a response.
func (c *checker) mayPrecede(e *ending, a *await) bool {
	return e.began < a.ended && (a.NotAfter == 0 || e.notBefore <= a.NotAfter+c.skew)
}

// checkKept checks that the outcome, which a response did not find, may have been forgotten or deleted.
func (c *checker) checkKept(h *callHistory, firsts []ending, a *await) {
	for _, e := range firsts {
		// One clock may start the period, and another end it.
		passed := a.NotAfter == 0 || e.notBefore+h.Call.Keep.Microseconds() <= a.NotAfter+2*c.skew
		deleted := h.group.Loses // a trim deletes any outcome
		if e.began < a.ended && (passed || deleted) {
			return
		}
	}
	c.report(OutcomeLost, h.Call.Group, h.Message, "%s; its outcome must be kept for %s, but was not found by %d", h.push, h.Call.Keep, a.NotAfter)
}

// checkPending checks that the message was not known to have ended when a request began.
func (c *checker) checkPending(h *callHistory, a *await) {
	for _, e := range h.endings {
		if e.confirmed != 0 && e.confirmed < a.began {
			c.report(Unanswered, h.Call.Group, h.Message, "is pending, but %s was confirmed", e.result)
			return
		}
	}
	for i := range c.audits {
		x := &c.audits[i]
		covers := x.Group == h.Call.Group && x.Shard == h.Shard && h.Offset < x.To
		if covers && x.moment < a.began && !slices.Contains(x.Open, h.Message) {
			c.report(Unanswered, h.Call.Group, h.Message, "is pending, but its group has ended the message")
			return
		}
	}
}

// possibleFirsts returns the endings that may have been the first.
func (c *checker) possibleFirsts(h *callHistory) (firsts []ending) {
	for i := range h.endings {
		x, overtaken := &h.endings[i], false
		for j := range h.endings {
			overtaken = overtaken || (i != j && c.overtakes(h.line, &h.endings[j], x))
		}
		if !overtaken {
			firsts = append(firsts, *x)
		}
	}
	return firsts
}

// overtakes reports whether y proves that x took effect after it, or never.
func (c *checker) overtakes(l *line, y, x *ending) bool {
	switch {
	case y.confirmed == 0:
		return false
	case y.confirmed < x.began, y.notAfter != 0 && y.notAfter+c.skew < x.notBefore:
		return true
	case x.claim == nil || y.claim == nil || x.claim.Resets != y.claim.Resets:
		return false
	}
	// After x, the group would have refused y, unless x made a dead letter that was redriven.
	return x.state == CallReplied || x.state == CallAcked || !l.redriven(x.began, y.confirmed)
}

// callHistoryOf collects everything that may have ended a call.
func (c *checker) callHistoryOf(p *push, g Group) *callHistory {
	h := &callHistory{push: p, group: g, line: c.lines[lineKey{p.Call.Group, p.Message}]}
	if p.TTL != 0 {
		h.add(ending{state: CallExpired, notBefore: h.stored() + p.TTL.Microseconds()})
	}
	if g.Loses {
		h.add(ending{state: CallLost})
	}
	if g.MaxAttempts > 0 && !g.Exact { // the last delivery may not have arrived
		h.add(ending{state: CallFailed})
	}
	for i := range c.commands {
		h.addCommand(&c.commands[i])
	}
	if h.line == nil {
		return h
	}
	for _, x := range h.line.claims {
		last := g.MaxAttempts > 0 && x.Attempt >= g.MaxAttempts
		if last { // its claim may expire, or its consumer die
			h.add(ending{state: CallFailed, claim: x, began: x.moment, notBefore: x.NotBefore})
		}
		for _, s := range x.settles {
			h.addSettlement(x, s, last)
		}
	}
	return h
}

// stored returns a lower bound on the message's append time.
func (h *callHistory) stored() int64 { return max(h.AppendTime, h.NotBefore) }

func (h *callHistory) add(e ending) {
	e.notBefore = max(e.notBefore, h.stored())
	h.endings = append(h.endings, e)
}

func (h *callHistory) addCommand(o *command) {
	tooEarly := o.outcome == history.Acked && o.ended < h.began
	if (o.Order != Cancel && o.Order != Restart) || o.denied() || tooEarly || !o.covers(h.Call.Group, h.Message) {
		return
	}
	e := ending{state: CallCancelled, began: o.began}
	if o.Order == Cancel && o.whole() {
		e.confirmed = o.ended
	}
	h.add(e)
}

func (h *callHistory) addSettlement(x *claim, s *settlement, lastAttempt bool) {
	e := ending{claim: x, began: s.began, notBefore: s.Settlement.NotBefore}
	if h.line.mayRejectForSpace(s) {
		e.state = CallRejected
		h.add(e)
	}
	switch {
	case h.line.denied(s):
		return
	case s.Op == Ack && s.Reply != "":
		e.result = result{CallReplied, s.Reply}
	case s.Op == Ack:
		e.state = CallAcked
	case s.Op == Reject:
		e.state = CallRejected
	case s.Op == Nack && lastAttempt:
		e.state = CallFailed
	default:
		return
	}
	if s.Outcome == history.Acked {
		e.confirmed, e.notAfter = s.ended, s.NotAfter
	}
	h.add(e)
}

// mayRejectForSpace reports whether a settlement may have made its message a dead letter, because its reply
// did not fit on the disk.
func (l *line) mayRejectForSpace(s *settlement) bool {
	ofCall := l.push != nil && l.push.Call.Group == l.group
	return ofCall && l.WritesFail && s.Reply != "" && s.Outcome != history.Acked && (!s.Ended || !l.Exact)
}
