// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/client/simulate"
)

// competitorLane is a [competitor]'s connection to one broker, and the broker's end of it. Its shards share its credit.
type competitorLane struct {
	x        *competitor
	proc     *process
	first    uint32 // the first shard that it has joined
	sessions []*competitorSession
	core     *simulate.ConsumeLane // nil until the worker has the response to its join
	up, down orderedLink

	limit    int // the credit
	window   int // the start window
	capacity int // the most claims while the group has a throttle

	granted    int           // the credit that the worker has sent last
	unanswered int           // the worker's requests that have no response yet
	lastChange time.Duration // when the worker last received a frame, or a shard left
	cutUntil   time.Duration // until when a fault keeps frames from one of the ends
	stalled    time.Duration // how long the next delivery has been stuck
}

// orderedLink is one direction of a connection.
type orderedLink struct {
	w         *world
	after     func(time.Duration, func()) // schedules work of the receiver
	pending   []func()
	heldUntil time.Duration // no frame arrives before then
}

func (l *orderedLink) send(run func()) {
	l.pending = append(l.pending, run)
	l.after(l.w.between(l.w.plan.latency/2, l.w.plan.latency), l.arrive)
}

// arrive passes on the oldest frame, whichever frame's event it is.
func (l *orderedLink) arrive() {
	switch {
	case len(l.pending) == 0:
	case l.w.now < l.heldUntil:
		l.after(l.heldUntil-l.w.now, l.arrive)
	default:
		first := l.pending[0]
		l.pending = l.pending[1:]
		first()
	}
}

// cut drops the frames in flight.
func (l *orderedLink) cut() { l.pending = nil }

// newCompetitorLane returns a lane without sessions. It has no credit until its first Flow.
func newCompetitorLane(x *competitor, p *process, first uint32) *competitorLane {
	return &competitorLane{
		x: x, proc: p, first: first, capacity: x.handlers,
		up:   orderedLink{w: x.w, after: func(d time.Duration, run func()) { p.after(d, "request", run) }},
		down: orderedLink{w: x.w, after: x.after},
	}
}

func (l *competitorLane) addSession(d *queueDriver, leader *host.Shard) {
	x := l.x
	s := &competitorSession{x: x, lane: l, d: d, group: x.groups[d.shardID], shard: leader, generation: leader.View().Generation}
	s.member = group.Consumer{
		Name: x.name, Concurrency: x.handlers, Credit: sessionCredit{s}, Lane: s, Progress: s, Starts: s, Notify: true, Offers: true,
	}
	l.sessions = append(l.sessions, s)
}

// join joins all of the lane's shards, or none.
func (l *competitorLane) join() {
	x := l.x
	missing, failed := len(l.sessions), false
	done := func(s *competitorSession, a shard.Answer) {
		if a.Err != nil {
			failed = true
		} else {
			s.joined = *a.Joined
		}
		missing--
		switch {
		case missing > 0:
		case failed: // a join may have taken effect
			l.leave(true, 0)
			l.toWorker(func() { x.disconnect(l) })
		default:
			l.toWorker(func() { x.client.joined(l) })
		}
	}
	l.up.send(func() {
		for _, s := range l.sessions {
			event := func(to any) shard.Event { return &shard.JoinGroup{Group: s.group.name, Consumer: &s.member, To: to} }
			s.post(event, func(a shard.Answer) { done(s, a) })
		}
	})
}

// toWorker runs something in the worker, if that still uses the lane when the frame arrives.
func (l *competitorLane) toWorker(run func()) {
	l.down.send(func() {
		if slices.Contains(l.x.lanes, l) {
			l.lastChange = l.x.w.now
			run()
		}
	})
}

// out returns the credit that is in use.
func (l *competitorLane) out() (n int) {
	for _, s := range l.sessions {
		n += s.out
	}
	return n
}

// flow sends the worker's limits. That also shows that it is alive.
func (l *competitorLane) flow(limit, window, capacity int) {
	l.granted = limit
	l.up.send(func() {
		l.limit, l.window, l.capacity = limit, window, capacity
		for _, s := range l.sessions {
			s.suspended = false
		}
		l.wake()
	})
}

func (l *competitorLane) wake() {
	for _, s := range l.sessions {
		s.wake()
	}
}

// leave ends the sessions after a delay, and after the frames in flight.
func (l *competitorLane) leave(orderly bool, delay time.Duration) {
	for _, s := range l.sessions {
		s.leave(orderly, delay)
	}
}

// close sends a Leave frame, which releases the lane's jobs.
func (l *competitorLane) close() {
	l.x.c.d.count("lanes that were left")
	for _, s := range l.sessions {
		for _, h := range s.open {
			if h.op == 0 { // the worker has not waited any longer to send its settlement
				h.handedBack = true
			}
		}
	}
	l.leave(true, 0)
	l.up.send(func() { l.toWorker(func() { l.x.disconnect(l) }) })
}

// cutOff records that the lane's claims may end without the worker's knowledge.
func (l *competitorLane) cutOff() {
	for _, s := range l.sessions {
		for _, h := range s.open {
			h.lostWith, h.overslept = lostToFault, true
		}
	}
}

// stall holds back the frames of one direction.
func (l *competitorLane) stall(link *orderedLink, d time.Duration) {
	link.heldUntil = max(link.heldUntil, l.x.w.now+d)
	l.cutUntil = max(l.cutUntil, link.heldUntil)
	if link == &l.down {
		l.stalled = d
	}
	l.cutOff()
}

// fail breaks the connection while both of its ends live on.
func (l *competitorLane) fail() {
	l.cutUntil = math.MaxInt64
	l.cutOff()
	l.up.cut()
	l.leave(false, 0)
	l.x.disconnect(l)
}
