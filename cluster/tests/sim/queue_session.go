// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// competitorSession is one shard's part of a [competitorLane].
type competitorSession struct {
	x          *competitor
	lane       *competitorLane
	d          *queueDriver
	group      *modelGroup
	shard      *host.Shard
	generation uint64
	member     group.Consumer
	groupID    uint64
	joined     group.Joined
	pretence   pretence

	out       int  // the part of the lane's credit that it uses
	starved   bool // the group has found no credit
	suspended bool // the credit is withheld until the worker responds to a notice

	delivered uint64     // the highest delivery number that was sent
	started   uint64     // the delivery number of the job that the application has received last
	open      []*heldJob // deliveries whose end is not known to be committed
}

// post gives the shard an event. done runs at the broker.
func (s *competitorSession) post(event func(to any) shard.Event, done func(shard.Answer)) {
	to := host.Func(func(a shard.Answer) {
		if !s.lane.proc.dead { // else it is the rest of a step that reached no disk
			done(a)
		}
	})
	if s.lane.refusals > 0 {
		s.lane.refusals--
		s.cutOff() // a refused extension may be repeated too late
		done(shard.Answer{Err: code.New(code.Overloaded, "the shard's inbox is full")})
		return
	}
	if refused := s.shard.Post(event(to), to); refused != nil {
		done(shard.Answer{Err: refused})
		return
	}
	s.lane.proc.wake(s.shard)
}

// Delivered implements [group.Progress].
func (s *competitorSession) Delivered() uint64 { return s.delivered }

// StartWindow implements [group.Starts]. The shards of a lane share its window.
func (s *competitorSession) StartWindow() int {
	n := len(s.lane.sessions)
	return (s.lane.window + n - 1) / n
}

// Remaining implements [group.Transit].
func (s *competitorSession) Remaining(deliveryID uint64) int64 {
	i := slices.IndexFunc(s.open, func(h *heldJob) bool { return h.HandOut == deliveryID })
	if i < 0 {
		return 0
	}
	return max(s.open[i].renewedUntil-s.x.w.now, 0).Microseconds()
}

// Uploading implements [group.Transit]. The workers send no replies.
func (*competitorSession) Uploading() int64 { return 0 }

// cutOff records that the session's claims may end without the worker's knowledge.
func (s *competitorSession) cutOff() {
	for _, h := range s.open {
		h.lostWith, h.overslept = lostToFault, true
	}
}

// notify sends a notice that changes nothing.
func (s *competitorSession) notify() {
	s.lane.toWorker(func() { s.x.client.groupChanged(s, s.joined.Resets, contestAckWait.Microseconds()) })
}

// Gone has nothing to do: the contest deletes no group.
func (s *competitorSession) Gone(*host.Shard, *group.Consumer) {}

// Take receives a delivery or a notice from the shard.
func (s *competitorSession) Take(_ *host.Shard, hand *group.Hand) {
	x := s.x
	if s.lane.proc.dead || x.c.over {
		return
	}
	if hand.AckWait != 0 {
		resets, ackWait := hand.Resets, hand.AckWait
		s.lane.toWorker(func() { x.client.groupChanged(s, resets, ackWait) })
		return
	}
	s.groupID = hand.Group
	var jobs []*heldJob
	for _, it := range hand.Items {
		x.w.debugf("%s is sent %+v of shard %d, offer %t", x.name, it, s.d.shardID, hand.Offer)
		j := s.group.job(int(it.Offset))
		if j == nil {
			x.c.report(fmt.Errorf("Q12 %s delivers message %d, which is not its job", s.group.name, it.Offset))
			return
		}
		h := &heldJob{Handed: it, modelDelivery: s.newDelivery(it, hand.Offer), job: j, session: s, resets: hand.Resets, reason: "no"}
		h.assignedAt = x.w.now
		h.sentAt, h.throttled, h.offered = x.c.d.now(), hand.Throttled, hand.Offer
		x.c.report(s.group.deliver(j, h.modelDelivery, x.c.d.now()))
		jobs = append(jobs, h)
		s.delivered = max(s.delivered, it.HandOut)
	}
	x.w.delivered += len(jobs)
	s.open = append(s.open, jobs...)
	frames, err := s.encode(jobs)
	x.c.report(err)
	for _, f := range frames {
		s.lane.bytes.sent += int64(len(f.Batch))
	}
	s.lane.toWorker(func() {
		for _, f := range frames {
			x.client.receive(f)
		}
	})
}

func (s *competitorSession) newDelivery(it group.Handed, offer bool) *modelDelivery {
	x, failed := s.x, s.lane.proc.gate.failedWrites
	delivery := &modelDelivery{
		attempt: it.Attempt, prefetched: it.Prefetched || offer, lostWith: x.lost, overslept: x.frozen(),
		forgettable: func() bool { return !s.leads() || s.lane.proc.gate.failedWrites > failed },
	}
	if x.w.now < s.lane.cutUntil || slices.Contains(s.lane.dismissed, s) {
		delivery.lostWith, delivery.overslept = lostToFault, true
	}
	return delivery
}

// leads reports whether the session's shard still serves the queue.
func (s *competitorSession) leads() bool {
	_, leader := s.x.w.leading(s.d.plan)
	return leader == s.shard
}

// confirm records that the end of a claim is committed, so that no later fault excuses its start.
func (s *competitorSession) confirm(h *heldJob, forgotten bool) {
	h.forgettable = func() bool { return forgotten }
	s.open = slices.DeleteFunc(s.open, func(y *heldJob) bool { return y == h })
}

// extend sends an extension. done runs in the worker.
func (s *competitorSession) extend(jobs []*heldJob, d time.Duration, done func(shard.Answer)) {
	from := s
	if s.x.c.sharded() { // only its handlers extend claims, which may be those of an earlier leader
		from = jobs[0].session
	}
	e := group.Extension{Group: from.groupID, Resets: jobs[0].resets, Generation: from.generation, For: d.Microseconds()}
	for _, h := range jobs {
		e.Tokens = append(e.Tokens, group.Token{HandOut: h.HandOut, Offset: h.Offset})
	}
	s.lane.up.send(func() {
		for _, h := range jobs {
			h.extendedUntil = s.x.w.wall().Add(cmp.Or(d, contestAckWait))
		}
		s.post(func(to any) shard.Event { return &shard.ExtendClaims{To: to, Extension: e} }, func(a shard.Answer) {
			for _, f := range a.Failed {
				if h := jobs[f.Index]; h.settlements == 0 {
					s.x.c.report(s.checkRefusal(h))
				}
			}
			s.lane.toWorker(func() { done(a) })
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
	s.lane.up.send(func() {
		for _, h := range jobs {
			h.job.acked = h.job.acked || h.op == group.Ack
			h.handedBack = h.op == group.Release || h.op == group.Postpone
			h.settlements++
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
					s.x.c.report(s.checkRefusal(h))
					h.session.confirm(h, h.forgettable())
				default:
					s.x.w.settles++
					h.accepted = true
					h.session.confirm(h, false)
				}
			}
			s.lane.toWorker(func() { done(a) })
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
	s.lane.up.after(delay, func() { s.lane.up.send(func() { s.post(event, done) }) })
}

// sessionCredit implements [group.Credit].
type sessionCredit struct{ *competitorSession }

func (s sessionCredit) Take(n int) int {
	n = max(min(n, s.lane.limit-s.lane.out()), 0)
	if s.suspended || !slices.Contains(s.lane.sessions, s.competitorSession) {
		n = 0
	}
	if b := &s.lane.bytes; b.limit != 0 && b.sent >= b.limit {
		n = 0
	}
	s.out += n
	s.starved = s.starved || n == 0
	return n
}

func (s sessionCredit) TakeStartable(n int) int { return s.Take(min(n, s.lane.capacity-s.lane.out())) }

func (s sessionCredit) Give(n int) {
	s.out -= n
	s.lane.wake()
}

func (s sessionCredit) Suspend() bool {
	was := s.suspended
	s.suspended = true
	return !was
}

// wake tells the group that there is credit again.
func (s *competitorSession) wake() {
	if !s.starved || s.suspended || s.lane.limit == 0 {
		return
	}
	s.starved = false
	s.lane.up.after(0, func() {
		if s.shard.Post(shard.CreditBack{Consumer: &s.member}, nil) == nil { // else it is closing
			s.lane.proc.wake(s.shard)
		}
	})
}
