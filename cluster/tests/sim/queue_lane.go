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
	"margay.dev/wire"
)

// competitorLane is a [competitor]'s connection to one broker, and the broker's end of it. Its shards share its credit.
type competitorLane struct {
	x         *competitor
	proc      *process
	first     uint32 // the first shard that it has joined
	sessions  []*competitorSession
	dismissed []*competitorSession  // a fault has taken them from the lane, and their leave may be in flight
	core      *simulate.ConsumeLane // nil until the worker has the response to its join
	up, down  orderedLink

	limit    int // the credit
	window   int // the start window
	capacity int // the most claims while the group has a throttle
	refusals int // requests that the broker is still to refuse
	bytes    laneBytes

	joinedAt   time.Duration // when the worker got the response to its join
	joinedStep int           // the world's steps at that time
	mostFree   int           // the most free handlers while a reader waited after the latest write
	wantedAt   int           // the steps when a reader first waited after the latest write, or 0

	granted    int           // the credit that the worker has sent last
	unanswered int           // the worker's requests that have no response yet
	lastChange time.Duration // when the worker last received a frame, or a shard left
	cutUntil   time.Duration // until when a fault keeps frames from one of the ends
	stalled    time.Duration // how long the next delivery has been stuck
}

// laneBytes counts the bytes of a lane's records; see [wire.Flow.ByteLimit].
type laneBytes struct {
	limit, sent       int64 // at the broker; a limit of 0 is none
	granted, received int64 // at the worker
	largest           int64 // the largest frame
}

// orderedLink is one direction of a connection.
type orderedLink struct {
	w         *world
	after     func(time.Duration, func()) // schedules work of the receiver
	distance  time.Duration               // added to the latency
	pending   []func()
	heldUntil time.Duration // no frame arrives before then
}

func (l *orderedLink) send(run func()) {
	l.pending = append(l.pending, run)
	l.after(l.distance+l.w.between(l.w.plan.latency/2, l.w.plan.latency), l.arrive)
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
	var distance time.Duration
	if first == 1 {
		distance = x.c.lanes.farther
	}
	return &competitorLane{
		x: x, proc: p, first: first, capacity: x.concurrency(),
		up:   orderedLink{w: x.w, distance: distance, after: func(d time.Duration, run func()) { p.after(d, "request", run) }},
		down: orderedLink{w: x.w, distance: distance, after: x.after},
	}
}

func (l *competitorLane) addSession(d *queueDriver, leader *host.Shard) {
	x := l.x
	s := &competitorSession{x: x, lane: l, d: d, group: x.groups[d.shardID], shard: leader, generation: leader.View().Generation}
	s.member = group.Consumer{
		Name: x.name, Concurrency: x.concurrency(), Credit: sessionCredit{s}, Lane: s, Progress: s, Starts: s, Notify: true, Offers: true,
	}
	if x.c.sharded() {
		s.member.Transit = s
		s.pretence = x.c.drawPretence(s.group)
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

// inUse reports whether the worker has not abandoned the lane.
func (l *competitorLane) inUse() bool { return slices.Contains(l.x.lanes, l) }

// toWorker runs something in the worker, if that still uses the lane when the frame arrives.
func (l *competitorLane) toWorker(run func()) {
	l.down.send(func() {
		if l.inUse() {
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
func (l *competitorLane) flow(f *wire.Flow) {
	l.granted, l.bytes.granted = int(f.MaxInFlight), int64(f.ByteLimit)
	l.up.send(func() {
		l.limit, l.window, l.capacity = int(f.MaxInFlight), int(f.StartWindow), l.x.concurrency()
		if f.HasCapacity {
			l.capacity = int(f.Capacity)
		}
		if l.x.c.sharded() {
			l.bytes.limit = int64(f.ByteLimit)
		}
		for _, s := range l.sessions {
			s.suspended = false
		}
		l.wake()
	})
}

// receipt sends the worker's progress, which restarts the ack wait of the jobs that have not arrived.
func (l *competitorLane) receipt(progress []wire.Begun) {
	l.up.send(func() {
		for _, s := range l.sessions {
			i := slices.IndexFunc(progress, func(b wire.Begun) bool { return b.Shard == s.d.shardID|wire.Receipt })
			for _, h := range s.open {
				if i >= 0 && h.HandOut > progress[i].HandOut {
					h.renewedUntil = l.x.w.now + contestAckWait
				}
			}
		}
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
	for _, s := range l.dismissed {
		s.leave(false, delay)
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
		s.cutOff()
	}
}

// cutOffFor is like cutOff, and also covers the deliveries of the coming time.
func (l *competitorLane) cutOffFor(d time.Duration) {
	l.cutUntil = max(l.cutUntil, l.x.w.now+d)
	l.cutOff()
}

// stall holds back the frames of one direction.
func (l *competitorLane) stall(link *orderedLink, d time.Duration) {
	link.heldUntil = max(link.heldUntil, l.x.w.now+d)
	if link == &l.down {
		l.stalled = d
	}
	l.cutOffFor(link.heldUntil - l.x.w.now)
}

// fail breaks the connection while both of its ends live on.
func (l *competitorLane) fail() { l.abandon(false, 0) }

// abandon ends the connection at once for the worker, and after a delay for the broker.
func (l *competitorLane) abandon(orderly bool, delay time.Duration) {
	l.cutUntil = math.MaxInt64
	l.cutOff()
	l.up.cut()
	l.leave(orderly, delay)
	l.x.disconnect(l)
}
