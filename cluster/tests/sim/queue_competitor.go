// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/client/simulate"
)

// competitorKind is what a worker of the [contest] keeps across its restarts.
type competitorKind struct {
	readerKind
	name     string
	groups   []*modelGroup // its group in each shard
	slot     int           // index in contest.workers
	handlers int
	credit   int
	jobTime  time.Duration // the longest time that a job takes
	linger   time.Duration // the longest time that a settlement waits to be sent
}

func (k *competitorKind) String() string {
	return fmt.Sprintf("%s: %d handlers, credit %d, jobs of %s, linger %s",
		k.name, k.handlers, k.credit, k.jobTime, k.linger)
}

// competitor is one process of a worker: its handlers, and the client that feeds them.
type competitor struct {
	competitorKind
	c *contest
	w *world

	client  *currentClient
	lanes   []*competitorLane
	running []*heldJob

	lastChange time.Duration // when a handler last started or finished a job
	parted     bool          // a shard has left a lane that still serves others

	frozenUntil time.Duration
	declining   bool // it declines suspects
	declined    bool // it has declined one
	closing     bool
	ended       bool
	lost        workerLoss // why it has crashed
}

// heldJob is a delivery to a [competitor].
type heldJob struct {
	group.Handed
	*modelDelivery
	job       *modelJob
	session   *competitorSession
	resets    uint32
	sentAt    int64    // when the broker delivered it (us)
	frozen    bool     // its worker froze while the job ran
	throttled bool     // see [group.Hand.Throttled]
	op        group.Op // how it is settled, or 0
	reason    string   // the reason in its nack

	offered   bool // it was offered as a suspect
	damaged   bool // its frame was damaged
	recalled  bool // a notice has arrived while the job was buffered
	refused   bool // the broker has refused the whole request for its start
	permitted bool // the worker has the broker's consent to the start
	withdrawn bool // its extension was withdrawn before it was written
	twin      bool // the worker has run another delivery of the job at the same time

	arrivedStep, settledStep int           // the world's steps when it reached the worker, and was settled there
	assignedAt               time.Duration // when the broker delivered it
	touchedAt                time.Duration // when it arrived, or the worker last asked to extend it

	renewedUntil  time.Duration // until when a receipt keeps the claim from expiring
	extendedUntil time.Time     // when the claim ends at the broker, at the earliest; zero unless it was extended
	settlements   int           // settlements that have reached a broker
	accepted      bool          // a broker has accepted one

	starting *simulate.Extension // a relay's request for the start, or nil

	claim *simulate.Claim
	next  *heldJob // the redelivery whose claim its handler has taken over, or nil
}

// withdrawOffer records that the worker gives up a suspect. If it has accepted that, a crash before the release is
// sent costs the attempt, as with an unsent ack.
func (h *heldJob) withdrawOffer() {
	if h.offered {
		h.lostWith = lostToFault
	}
}

// launch starts a worker's process.
func (c *contest) launch(kind competitorKind, declining bool) {
	x := &competitor{competitorKind: kind, c: c, w: c.d.w, declining: declining}
	x.client = newCurrentClient(x)
	c.workers[kind.slot] = x
	x.connect()
}

// after schedules work of the process. It waits while the process is frozen, and is dropped once that has ended.
func (x *competitor) after(d time.Duration, run func()) {
	x.w.after(d, "worker", func() {
		switch {
		case x.ended || x.c.over:
		case x.frozen():
			x.after(x.frozenUntil-x.w.now, run)
		default:
			run()
		}
	})
}

func (x *competitor) frozen() bool { return x.w.now < x.frozenUntil }

// connect joins the leaders that the worker has not joined. Jobs that are running go on.
func (x *competitor) connect() {
	var opened []*competitorLane
	changed := false
	for _, d := range x.c.drivers {
		p, leader := x.w.leading(d.plan)
		old := x.session(d.shardID)
		if x.ended || x.frozen() || leader == nil || (old != nil && old.shard == leader) {
			continue
		}
		changed = true
		if old != nil {
			x.endSession(old)
		}
		if x.closing {
			continue
		}
		i := slices.IndexFunc(opened, func(l *competitorLane) bool { return l.proc == p && x.c.lanes.shares(l.first, d.shardID) })
		if i < 0 {
			i = len(opened)
			opened = append(opened, newCompetitorLane(x, p, d.shardID))
		}
		opened[i].addSession(d, leader)
	}
	for _, l := range opened {
		x.lanes = append(x.lanes, l)
		l.join()
	}
	if changed {
		x.client.advance()
	}
}

// sessions returns the sessions of all lanes.
func (x *competitor) sessions() (all []*competitorSession) {
	for _, l := range x.lanes {
		all = append(all, l.sessions...)
	}
	return all
}

// session returns a shard's session, or nil.
func (x *competitor) session(shard uint32) *competitorSession {
	for _, s := range x.sessions() {
		if s.d.shardID == shard {
			return s
		}
	}
	return nil
}

// endSession ends a session whose leader has been replaced. Its lane stays if it can serve other shards.
func (x *competitor) endSession(s *competitorSession) {
	l := s.lane
	switch {
	case len(l.sessions) == 1 || l.proc.dead:
		x.disconnect(l)
	case l.core == nil: // the join is in flight
		l.leave(true, 0)
		x.disconnect(l)
	default:
		x.c.d.count("shards that left a lane")
		x.parted = true
		l.sessions = slices.DeleteFunc(l.sessions, func(other *competitorSession) bool { return other == s })
		l.lastChange = x.w.now
		l.wake()
		x.client.shardEnded(s)
	}
}

func (x *competitor) disconnect(l *competitorLane) {
	x.lanes = slices.DeleteFunc(x.lanes, func(other *competitorLane) bool { return other == l })
	x.client.disconnected(l)
}

// start records that the application starts a job.
func (x *competitor) start(h *heldJob) {
	g := h.session.group
	x.w.logf("%s starts %d, attempt %d", x.name, h.Offset, h.Attempt)
	x.w.debugf("it is of shard %d", h.session.d.shardID)
	x.c.d.count("started jobs")
	x.c.report(g.start(h.job, h.modelDelivery, x.c.d.now()))
	if h.prefetched && !h.permitted {
		x.c.report(fmt.Errorf("Q2 %s starts a job without its broker's consent: %s", x.name, h.job))
	}
	x.running = append(x.running, h)
	x.lastChange = x.w.now
	x.c.report(x.c.checkRunning(g, h))
}

// process does the work of a job that has started.
func (x *competitor) process(h *heldJob) {
	jobTime := x.jobTime
	if h.session.group.throttle != nil {
		x.c.throttledStart = x.w.now
		jobTime = oneOf(x.w.rng, jobTime, jobTime, jobTime, longJob)
	} else if every := x.c.lanes.slowEvery; every > 0 && x.w.chance(every) {
		jobTime = slowJob
		if x.style == handlerPool {
			x.c.aim(h.session.lane, 1, x.c.forgetLane, x.c.forgetLane, x.c.breakLane, x.c.slowLane)
		}
	}
	x.after(x.w.between(0, jobTime), func() { x.finish(h) })
}

// finish ends a handler's run.
func (x *competitor) finish(h *heldJob) {
	for h.next != nil {
		h = h.next
	}
	if !slices.Contains(x.running, h) { // a neighbour has panicked, or the handler was cancelled
		return
	}
	x.lastChange = x.w.now
	if h.job.nature == crashes {
		x.crash(lostToJob)
		return
	}
	x.running = slices.DeleteFunc(x.running, func(y *heldJob) bool { return y == h })
	if h.job.nature == panics {
		x.closeInPanic(h)
		return
	}
	switch {
	case x.w.chance(20):
		x.client.settle(h, oneOf(x.w.rng, group.Release, group.Postpone))
	case h.job.failsNow():
		h.failed = true
		x.client.settle(h, group.Nack)
	default:
		if h.job.nature == failsOnce && h.attempt == h.session.group.maxAttempts {
			x.c.d.count("jobs that needed their last attempt")
		}
		x.client.settle(h, group.Ack)
	}
	x.client.advance()
}

// close begins an orderly close, which waits for the handlers.
func (x *competitor) close() {
	x.w.logf("%s closes", x.name)
	x.closing = true
	x.client.drain()
	x.client.advance()
}

// closeInPanic closes the worker while a job's panic unwinds. The other handlers end with the process.
func (x *competitor) closeInPanic(culprit *heldJob) {
	for _, h := range x.client.held() {
		h.lostWith = max(h.lostWith, lostToJob)
	}
	x.client.nackInPanic(culprit)
	x.running = nil
	x.close()
}

// exit ends an orderly close.
func (x *competitor) exit() {
	for _, l := range x.lanes {
		l.leave(true, 0)
	}
	x.end()
}

// freeze stops the process until its claims have timed out.
func (x *competitor) freeze() {
	x.w.logf("%s freezes", x.name)
	x.c.d.count("frozen workers")
	x.frozenUntil = x.w.now + contestAckWait + x.w.between(0, time.Second)
	for _, h := range x.running { // some may be from an earlier session
		h.frozen = true
	}
	for _, l := range x.lanes {
		l.cutOff()
	}
}

// crash ends the process. Its unsent settlements and reports are lost. Mostly its connection ends at once. If its
// machine has died too, its latest writes are lost, and its claims time out before the broker notices.
func (x *competitor) crash(why workerLoss) {
	silent := x.w.chance(12)
	unsent := len(x.client.unsentShards()) > 0
	x.w.logf("%s crashes, silently %t, with unsent settlements %t", x.name, silent, unsent)
	if unsent {
		x.c.d.count("crashes with unsent settlements")
	}
	x.lost = why
	x.end()
	for _, s := range x.sessions() {
		for _, h := range s.open {
			h.lostWith = max(h.lostWith, why)
		}
	}
	for _, l := range x.lanes {
		var unnoticed time.Duration
		if silent {
			l.up.cut()
			unnoticed = x.w.between(contestAckWait/2, 2*contestAckWait)
		}
		l.leave(false, unnoticed)
	}
}

// end ends the process, and starts its successor.
func (x *competitor) end() {
	x.ended = true
	x.w.after(x.w.between(0, 30*time.Millisecond), "worker", func() { x.c.launch(x.competitorKind, x.declines && !x.declined) })
}
