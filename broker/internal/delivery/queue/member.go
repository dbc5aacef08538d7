// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"cmp"
	"errors"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// member is the lane's consumer in one shard.
type member struct {
	lane       *Lane
	id         uint32
	shard      Shard
	generation uint64
	fork       uint64 // see [shard.View.Fork]
	credit     *creditShare
	consumer   group.Consumer
	forget     func() // unregisters the OnEnd callback

	joinDone chan struct{} // closed once joined and refused are set
	joined   *group.Joined
	refused  *code.Error

	last last // owned by Serve

	// Guarded by Lane.mu.
	in        bool // the join succeeded
	left      bool // LeaveGroup was posted or is unnecessary
	over      bool // further deliveries are discarded
	asked     bool // a progress query is in flight
	ended     bool // the lane no longer serves this shard
	staying   bool // counted in Lane.staying
	delivered uint64
	ackWait   time.Duration // the least that a new claim lasts
	assigned  uint64        // the highest delivery number that was queued
	renewals  []renewal     // oldest first
	receiptAt time.Time     // when a receipt last counted
}

// delivery is the unwritten part of a group.Hand.
type delivery struct {
	m *member
	group.Hand
	taken   int64         // the shard's time when the lane got it (us)
	ackWait time.Duration // ack wait of its claims
}

func newMember(l *Lane, p Part, f *wire.Consume) *member {
	v := p.Shard.View()
	m := &member{lane: l, id: p.ID, shard: p.Shard, generation: v.Generation, fork: v.Fork, joinDone: make(chan struct{}), forget: func() {}}
	m.credit = l.pool.newShare(m.creditBack)
	m.consumer = group.Consumer{
		Name: f.Consumer, Concurrency: int(f.Concurrency), Credit: m.credit, Lane: m,
		Notify: l.cfg.Notify, Offers: l.cfg.Notify, Transit: m, Progress: m, Keys: l.cfg.Keys,
		Batches: l.cfg.Batches,
	}
	if l.cfg.Starts {
		m.consumer.Starts = m
	}
	return m
}

// StartWindow implements [group.Starts]. A lane's shards share one window.
func (m *member) StartWindow() int { return int(m.lane.startWindow.Load()) - m.credit.elsewhere }

// Delivered implements [group.Progress].
func (m *member) Delivered() uint64 {
	m.lane.mu.Lock()
	defer m.lane.mu.Unlock()
	return m.delivered
}

// named adds the shard's ID to a copy of err, which may be shared.
func (m *member) named(err *code.Error) *code.Error {
	e := *err
	return e.With(code.DetailShard, uint64(m.id))
}

func (m *member) join(name string) *code.Error {
	to := host.Func(m.joinFinished)
	return m.shard.Post(&shard.JoinGroup{Group: name, Consumer: &m.consumer, To: to}, to)
}

// joinFinished receives the result of the join on the shard's loop.
func (m *member) joinFinished(a shard.Answer) {
	defer close(m.joinDone)
	m.joined, m.refused = a.Joined, a.Err
	if a.Err == nil && a.Joined == nil {
		m.refused = code.New(code.Internal, "join group: the shard returned an empty response")
	}
	if m.refused != nil {
		// The consumer may have joined anyway, if the error came from another pending batch.
		_ = m.shard.Post(&shard.LeaveGroup{Consumer: &m.consumer, Orderly: true}, nil)
		return
	}
	forget := m.shard.OnEnd(m.closed)
	l := m.lane
	l.mu.Lock()
	m.in, m.forget = true, forget
	m.ackWait = cmp.Or(m.ackWait, time.Duration(a.Joined.AckWait)*time.Microsecond)
	late, ended := l.closed, m.ended
	l.mu.Unlock()
	if ended { // removed from the group while the join waited for a commit
		forget()
	}
	if late {
		m.leave(true, nil) // Open has already failed
	}
}

// Take queues deliveries for writing. It is called on the shard's loop.
func (m *member) Take(_ *host.Shard, h *group.Hand) {
	l := m.lane
	l.pool.addUnwritten(len(h.Items))
	l.mu.Lock()
	if h.AckWait != 0 {
		m.ackWait = time.Duration(h.AckWait) * time.Microsecond
	}
	if n := len(h.Items); n > 0 {
		m.assigned = h.Items[n-1].HandOut
	}
	kept := !m.over && !l.closed
	if kept {
		now := m.shard.Now()
		l.cfg.Stats.delivered(&l.samples, m.id, h, now)
		l.deliveries = append(l.deliveries, &delivery{m: m, Hand: *h, taken: now, ackWait: m.ackWait})
	}
	l.mu.Unlock()
	if !kept { // the core redelivers them when the member leaves
		l.pool.addUnwritten(-len(h.Items))
		return
	}
	wait.Signal(l.wake)
}

// Gone ends the member because its group was deleted or cannot read the log.
func (m *member) Gone(_ *host.Shard, c *group.Consumer) {
	if c.Err != nil {
		m.closed(c.Err)
		return
	}
	m.closed(code.New(code.Deleted, "the group %q was deleted", m.lane.group))
}

var _ host.Taker = (*member)(nil)

// creditBack tells the core that credit is available and calls over once the core has had the
// chance to take it. The inbox is ordered, so the response to an empty extension serves as that
// signal.
func (m *member) creditBack(over func()) *code.Error {
	if refused := m.shard.Post(shard.CreditBack{Consumer: &m.consumer}, nil); refused != nil {
		return refused
	}
	m.lane.mu.Lock()
	joined := m.in
	m.lane.mu.Unlock()
	if !joined {
		over()
		return nil
	}
	to := host.Func(func(shard.Answer) { over() })
	nothing := group.Extension{Group: m.joined.ID, Resets: m.joined.Resets, Generation: m.generation}
	if m.shard.Post(&shard.ExtendClaims{Extension: nothing, To: to}, to) != nil {
		over()
	}
	return nil
}

// closed ends the member after its claims have ended, and returns its credit.
func (m *member) closed(why *code.Error) {
	forget, first := m.stop(why)
	if !first {
		return
	}
	forget()
	m.credit.leave()
	m.lane.cfg.Ended(m.id, why)
	wait.Signal(m.lane.wake)
}

// stop ends delivery from the shard and, if why is not nil, queues a ConsumeEnd frame.
func (m *member) stop(why *code.Error) (forget func(), first bool) {
	l := m.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	if m.ended {
		return nil, false
	}
	m.ended, m.over, m.left = true, true, true
	m.gone()
	if why != nil && !l.closed {
		l.ends = append(l.ends, wire.ConsumeEnd{Shard: m.id, Code: why.Code, Message: why.Message})
	}
	return m.forget, true
}

// gone removes the member from Lane.staying. Lane.mu must be held.
func (m *member) gone() {
	if m.staying {
		m.staying = false
		m.lane.staying--
	}
}

// leave posts LeaveGroup and returns false if that must be retried. If this call posts it, done is
// called when the shard has responded or closed.
func (m *member) leave(orderly bool, done func()) bool {
	l := m.lane
	l.mu.Lock()
	if !m.in || m.left { // joinFinished handles a late join
		l.mu.Unlock()
		return true
	}
	m.left = true
	ev := &shard.LeaveGroup{Consumer: &m.consumer, Orderly: orderly, Delivered: m.delivered, Refused: l.refused}
	ev.Dismissed = !l.leaving
	l.mu.Unlock()
	var to host.Waiter
	if done != nil {
		to = host.Func(func(shard.Answer) { done() })
		ev.To = to
	}
	refused := m.shard.Post(ev, to)
	switch {
	case refused == nil:
		m.forget()
		return true
	case errors.Is(refused, code.Overloaded):
		l.mu.Lock()
		m.left = false
		l.mu.Unlock()
		return false
	}
	if done != nil { // the shard is closed, which ended all claims
		done()
	}
	return true
}
