// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// competitorSession is a [competitor]'s connection to one leader, and the broker's end of it.
type competitorSession struct {
	x          *competitor
	proc       *process
	shard      *host.Shard
	generation uint64
	member     group.Consumer
	groupID    uint64
	up, down   orderedLink

	limit, out int  // the credit, and the part that is in use
	window     int  // the start window
	capacity   int  // the most claims while the group has a throttle
	starved    bool // the group has found no credit
	suspended  bool // the credit is withheld until the worker responds to a notice

	delivered uint64     // the highest delivery number that was sent
	open      []*heldJob // deliveries whose end is not known to be committed
}

// orderedLink is one direction of a connection.
type orderedLink struct {
	w       *world
	after   func(time.Duration, func()) // schedules work of the receiver
	pending []func()
}

func (l *orderedLink) send(run func()) {
	l.pending = append(l.pending, run)
	l.after(l.w.between(l.w.plan.latency/2, l.w.plan.latency), func() {
		if len(l.pending) == 0 {
			return
		}
		// Whichever event fires first takes the oldest frame.
		first := l.pending[0]
		l.pending = l.pending[1:]
		first()
	})
}

// cut drops the frames in flight.
func (l *orderedLink) cut() { l.pending = nil }

// newCompetitorSession joins a leader.
func newCompetitorSession(x *competitor, p *process, leader *host.Shard) *competitorSession {
	s := &competitorSession{x: x, proc: p, shard: leader, generation: leader.View().Generation, capacity: x.handlers}
	s.up = orderedLink{w: x.w, after: func(d time.Duration, run func()) { p.after(d, "request", run) }}
	s.down = orderedLink{w: x.w, after: x.after}
	// It has no credit until its first Flow.
	s.member = group.Consumer{
		Name: x.name, Concurrency: x.handlers, Credit: sessionCredit{s}, Lane: s, Progress: s, Starts: s, Notify: true, Offers: true,
	}
	s.up.send(func() {
		s.post(func(to any) shard.Event { return &shard.JoinGroup{Group: x.group.name, Consumer: &s.member, To: to} }, func(a shard.Answer) {
			if a.Err != nil { // the join may have taken effect
				s.leave(true, 0)
				s.toWorker(x.disconnect)
				return
			}
			s.toWorker(func() { x.client.joined(a.Joined) })
		})
	})
	return s
}

// post gives the shard an event. done runs at the broker.
func (s *competitorSession) post(event func(to any) shard.Event, done func(shard.Answer)) {
	to := host.Func(func(a shard.Answer) {
		if !s.proc.dead { // else it is the rest of a step that reached no disk
			done(a)
		}
	})
	if refused := s.shard.Post(event(to), to); refused != nil {
		done(shard.Answer{Err: refused})
		return
	}
	s.proc.wake(s.shard)
}

// toWorker runs something in the worker, if that still uses the session when the frame arrives.
func (s *competitorSession) toWorker(run func()) {
	s.down.send(func() {
		if s.x.session == s {
			run()
		}
	})
}

// Delivered implements [group.Progress].
func (s *competitorSession) Delivered() uint64 { return s.delivered }

// StartWindow implements [group.Starts].
func (s *competitorSession) StartWindow() int { return s.window }

// Gone has nothing to do: the contest deletes no group.
func (s *competitorSession) Gone(*host.Shard, *group.Consumer) {}

// Take receives a delivery or a notice from the shard.
func (s *competitorSession) Take(_ *host.Shard, hand *group.Hand) {
	x := s.x
	if s.proc.dead || x.c.over {
		return
	}
	if hand.AckWait != 0 {
		resets, ackWait := hand.Resets, hand.AckWait
		s.toWorker(func() { x.client.groupChanged(resets, ackWait) })
		return
	}
	s.groupID = hand.Group
	var jobs []*heldJob
	for _, it := range hand.Items {
		x.w.debugf("%s is sent %+v, offer %t", x.name, it, hand.Offer)
		j := x.group.job(int(it.Offset))
		if j == nil {
			x.c.report(fmt.Errorf("Q12 %s delivers message %d, which is not its job", x.group.name, it.Offset))
			return
		}
		h := &heldJob{Handed: it, modelDelivery: s.newDelivery(it, hand.Offer), job: j, session: s, resets: hand.Resets, reason: "no"}
		h.sentAt, h.throttled = x.c.d.now(), hand.Throttled
		x.c.report(x.group.deliver(j, h.modelDelivery, x.c.d.now()))
		jobs = append(jobs, h)
		s.delivered = max(s.delivered, it.HandOut)
	}
	x.w.delivered += len(jobs)
	s.open = append(s.open, jobs...)
	offer := hand.Offer
	s.toWorker(func() { x.client.receive(jobs, offer) })
}

func (s *competitorSession) newDelivery(it group.Handed, offer bool) *modelDelivery {
	x, failed := s.x, s.proc.gate.failedWrites
	return &modelDelivery{
		attempt: it.Attempt, prefetched: it.Prefetched || offer, lostWith: x.lost, overslept: x.frozen(),
		forgettable: func() bool { return !s.leads() || s.proc.gate.failedWrites > failed },
	}
}

// leads reports whether the session's shard still serves the queue.
func (s *competitorSession) leads() bool {
	_, leader := s.x.w.leading(s.x.c.d.plan)
	return leader == s.shard
}

// confirm records that the end of a claim is committed, so that no later fault excuses its start.
func (s *competitorSession) confirm(h *heldJob, forgotten bool) {
	h.forgettable = func() bool { return forgotten }
	s.open = slices.DeleteFunc(s.open, func(y *heldJob) bool { return y == h })
}

// extend sends an extension. done runs in the worker.
func (s *competitorSession) extend(jobs []*heldJob, done func(shard.Answer)) {
	e := group.Extension{Group: s.groupID, Resets: jobs[0].resets, Generation: s.generation}
	for _, h := range jobs {
		e.Tokens = append(e.Tokens, group.Token{HandOut: h.HandOut, Offset: h.Offset})
	}
	s.up.send(func() {
		s.post(func(to any) shard.Event { return &shard.ExtendClaims{To: to, Extension: e} }, func(a shard.Answer) {
			s.toWorker(func() { done(a) })
		})
	})
}

// settle sends the settlements of jobs that one leader has delivered, perhaps to an earlier session. done runs in
// the worker.
func (s *competitorSession) settle(jobs []*heldJob, done func(shard.Answer)) {
	first := jobs[0]
	request := &group.Settlement{Group: first.session.groupID, Resets: first.resets, Generation: first.session.generation}
	for _, h := range jobs {
		request.Tokens = append(request.Tokens, group.Token{Op: h.op, HandOut: h.HandOut, Offset: h.Offset, Reason: h.reason})
	}
	s.up.send(func() {
		for _, h := range jobs {
			h.job.acked = h.job.acked || h.op == group.Ack
			h.handedBack = h.op == group.Release || h.op == group.Postpone
			s.noteLateAck(h)
		}
		if s.leads() { // else the retries would fail every attempt to reopen the shard
			s.x.w.failNextWrite(200)
		}
		s.post(func(to any) shard.Event {
			request.To = to
			return &shard.Settle{List: []*group.Settlement{request}}
		}, func(a shard.Answer) {
			for i, h := range jobs {
				refused := slices.ContainsFunc(a.Failed, func(f group.Failed) bool { return f.Index == i })
				s.x.w.debugf("%s: operation %d on %d is refused %t, %v", s.x.name, h.op, h.Offset, refused, a.Err)
				switch {
				case a.Err != nil:
				case refused: // the claim had ended in another way
					h.session.confirm(h, h.forgettable())
				default:
					s.x.w.settles++
					h.session.confirm(h, false)
				}
			}
			s.toWorker(func() { done(a) })
		})
	})
}

// leave ends the session after a delay, and after the frames in flight.
func (s *competitorSession) leave(orderly bool, delay time.Duration) {
	event := func(to any) shard.Event {
		return &shard.LeaveGroup{Consumer: &s.member, Orderly: orderly, Delivered: s.delivered, To: to}
	}
	done := func(a shard.Answer) {
		s.x.w.debugf("%s has left, orderly %t: %v", s.x.name, orderly, a.Err)
		switch {
		case a.Err == nil:
			for _, h := range slices.Clone(s.open) {
				s.confirm(h, h.forgettable())
			}
		case a.Err.Code == code.Overloaded:
			s.leave(orderly, 20*time.Millisecond)
		}
	}
	s.up.after(delay, func() { s.up.send(func() { s.post(event, done) }) })
}

// sessionCredit implements [group.Credit].
type sessionCredit struct{ *competitorSession }

func (s sessionCredit) Take(n int) int {
	n = max(min(n, s.limit-s.out), 0)
	if s.suspended {
		n = 0
	}
	s.out += n
	s.starved = s.starved || n == 0
	return n
}

func (s sessionCredit) TakeStartable(n int) int { return s.Take(min(n, s.capacity-s.out)) }

func (s sessionCredit) Give(n int) {
	s.out -= n
	s.wake()
}

func (s sessionCredit) Suspend() bool {
	was := s.suspended
	s.suspended = true
	return !was
}

func (s *competitorSession) resume() {
	s.suspended = false
	s.wake()
}

// flow sends the worker's limits. That also shows that it is alive.
func (s *competitorSession) flow(limit, window, capacity int) {
	s.up.send(func() {
		s.limit, s.window, s.capacity = limit, window, capacity
		s.resume()
	})
}

// wake tells the group that there is credit again.
func (s *competitorSession) wake() {
	if !s.starved || s.suspended || s.limit == 0 {
		return
	}
	s.starved = false
	s.up.after(0, func() {
		if s.shard.Post(shard.CreditBack{Consumer: &s.member}, nil) == nil { // else it is closing
			s.proc.wake(s.shard)
		}
	})
}
