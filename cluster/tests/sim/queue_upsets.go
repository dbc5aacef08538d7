// SPDX-License-Identifier: Apache-2.0

package sim

import "time"

// This file has the faults of the sharded workload's lanes. Most rules of a consumer apply only if a fault meets a
// request in flight, which one at a random time seldom does. So a worker's own steps trigger them too.

// The chances, as one in n, that a worker's step triggers a fault.
const (
	commonStep = 30 // a delivery, a start or a settlement
	rareStep   = 3  // an offer, its acceptance, or a long job
)

// drawUpsets draws the kinds of faults of one seed.
func (c *contest) drawUpsets() {
	w, m := c.d.w, &c.lanes
	for _, upset := range []func(*competitorLane){
		c.stallLane, c.stallLane, c.slowLane, c.slowLane, c.breakLane, c.forgetLane, c.leaveLane,
		c.endShard, c.endShard, c.notify, c.overload, c.failConsumer,
	} {
		if !w.chance(3) {
			m.upsets = append(m.upsets, upset)
		}
	}
	if len(m.upsets) == 0 {
		return
	}
	m.steps = []func(){c.upsetLane, c.upsetLane, c.rush}
	m.aimsLeft = oneOf(w.rng, 4, 20, 20)
	m.damagesLeft = oneOf(w.rng, 0, 6)
}

// upsetLane applies a fault to one lane of a worker, while the worker receives new jobs.
func (c *contest) upsetLane() {
	w := c.d.w
	slot := w.rng.IntN(len(c.workers))
	c.push()
	w.after(w.between(0, 4*w.plan.latency), "upset", func() {
		if x := c.workers[slot]; len(x.lanes) > 0 {
			c.upset(oneOf(w.rng, x.lanes...), c.lanes.upsets)
		}
	})
}

// rush lets jobs of every shard reach the workers at the same moment.
func (c *contest) rush() {
	until := c.d.w.now + 200*time.Millisecond
	for _, x := range c.workers {
		for _, l := range x.lanes {
			l.down.heldUntil = max(l.down.heldUntil, until)
		}
	}
	for _, c.d = range c.drivers {
		c.d.begin("rush shard %d", c.d.shardID)
		c.push()
	}
}

// aim may let a fault follow a worker's step on a lane, at once or within a round trip. It is one of the given kinds,
// or else of the seed's.
func (c *contest) aim(l *competitorLane, every int, kinds ...func(*competitorLane)) {
	w := c.d.w
	if c.lanes.aimsLeft == 0 || !w.chance(every) {
		return
	}
	c.lanes.aimsLeft--
	if kinds == nil {
		kinds = c.lanes.upsets
	}
	w.after(oneOf(w.rng, 0, w.between(0, 2*w.plan.latency)), "upset", func() { c.upset(l, kinds) })
}

// damages decides whether a frame arrives damaged.
func (c *contest) damages(every int) bool {
	if c.lanes.damagesLeft == 0 || !c.d.w.chance(every) {
		return false
	}
	c.lanes.damagesLeft--
	return true
}

func (c *contest) upset(l *competitorLane, kinds []func(*competitorLane)) {
	if x := l.x; !c.over && !x.ended && !x.frozen() && l.inUse() && l.core != nil {
		oneOf(c.d.w.rng, kinds...)(l)
	}
}

func (c *contest) drawDelay() time.Duration {
	w := c.d.w
	return oneOf(w.rng, w.between(0, contestAckWait*2/3), w.between(contestAckWait*2/3, contestAckWait*3/2))
}

func (c *contest) stallLane(l *competitorLane) {
	w, d := c.d.w, c.drawDelay()
	w.logf("the lane of %s to shard %d stalls for %s", l.x.name, l.first, d)
	c.d.count("stalled lanes")
	l.stall(oneOf(w.rng, &l.up, &l.down), d)
}

// slowLane holds up the broker's frames, as behind a large message on a slow link. That must cost no claim.
func (c *contest) slowLane(l *competitorLane) {
	x, w, d := l.x, c.d.w, c.drawDelay()
	w.logf("the lane of %s to shard %d is slow for %s", x.name, l.first, d)
	c.d.count("slow lanes")
	l.down.heldUntil = max(l.down.heldUntil, w.now+d)
	if x.style != handlerPool { // the consumer repeats only the extensions of handlers
		l.cutOffFor(d)
	}
	for at := time.Duration(0); at < d; at += contestAckWait / 8 {
		x.after(at, func() {
			if l.inUse() {
				l.core.Progressed(w.wall())
			}
		})
	}
}

func (c *contest) breakLane(l *competitorLane) {
	c.d.w.logf("the lane of %s to shard %d breaks", l.x.name, l.first)
	c.d.count("broken lanes")
	l.fail()
}

// forgetLane ends a lane whose broker counts no attempts for it, as after a restart. The worker rejoins at once.
func (c *contest) forgetLane(l *competitorLane) {
	c.d.w.logf("the broker forgets the lane of %s to shard %d", l.x.name, l.first)
	for _, s := range l.sessions {
		for _, h := range s.open {
			h.forgettable = func() bool { return true }
		}
	}
	l.abandon(true, 2*(c.d.w.plan.latency+l.up.distance))
	l.x.connect()
}

// leaveLane leaves a lane as the client does to merge it with another: only if no job is in progress.
func (c *contest) leaveLane(l *competitorLane) {
	if l.x.client.core.Out() > 0 {
		return
	}
	c.d.w.logf("%s leaves its lane to shard %d", l.x.name, l.first)
	for _, h := range l.x.client.waiting {
		if h.session.lane == l {
			h.withdrawOffer()
		}
	}
	l.core.Leave(c.d.w.wall().Add(contestAckWait / 2))
	if c.d.w.chance(3) {
		c.stallLane(l)
	}
}

// endShard takes a shard from its lane while frames are in flight, as news of a move does.
func (c *contest) endShard(l *competitorLane) {
	w := c.d.w
	if len(l.sessions) == 1 {
		c.breakLane(l)
		return
	}
	s := oneOf(w.rng, l.sessions...)
	w.logf("shard %d leaves the lane of %s", s.d.shardID, l.x.name)
	if !w.chance(3) { // the responses arrive after the shard has joined another lane
		l.refusals = w.rng.IntN(3)
		l.stall(&l.down, contestAckWait/8)
		s.notify()
	}
	s.cutOff()
	l.dismissed = append(l.dismissed, s)
	s.leave(false, 0)
	l.x.endSession(s)
	l.x.connect()
}

// notify sends notices although the group has not changed.
func (c *contest) notify(l *competitorLane) {
	c.d.w.logf("the lane of %s to shard %d gets notices", l.x.name, l.first)
	for _, s := range l.sessions {
		s.notify()
	}
}

// overload makes the broker refuse the lane's next requests.
func (c *contest) overload(l *competitorLane) {
	c.d.w.logf("the broker of %s and shard %d is overloaded", l.x.name, l.first)
	l.refusals = 2
}

// failConsumer ends a consumer with an error, which its process does not survive.
func (c *contest) failConsumer(l *competitorLane) {
	c.d.count("consumers that failed")
	l.x.crash(lostToFault)
	l.x.client.fail()
}
