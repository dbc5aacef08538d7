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
	name     string
	group    *modelGroup
	slot     int // index in contest.workers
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
	session *competitorSession // nil while it has no leader
	running []*heldJob

	frozenUntil time.Duration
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

	claim *simulate.Claim
}

// launch starts a worker's process.
func (c *contest) launch(kind competitorKind) {
	x := &competitor{competitorKind: kind, c: c, w: c.d.w}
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

// connect joins the leader, unless the worker has done so. Jobs that are running go on.
func (x *competitor) connect() {
	p, s := x.w.leading(x.c.d.plan)
	if x.ended || x.frozen() || s == nil || x.session != nil && x.session.shard == s {
		return
	}
	x.disconnect()
	if !x.closing {
		x.session = newCompetitorSession(x, p, s)
	}
	x.client.advance()
}

func (x *competitor) disconnect() {
	x.session = nil
	x.client.disconnected()
}

// run gives a job to a free handler.
func (x *competitor) run(h *heldJob) {
	x.w.logf("%s starts %d, attempt %d", x.name, h.Offset, h.Attempt)
	x.c.d.count("started jobs")
	x.c.report(x.group.start(h.job, h.modelDelivery, x.c.d.now()))
	x.running = append(x.running, h)
	x.c.report(x.c.checkRunning(x.group, h))
	jobTime := x.jobTime
	if x.group.throttle != nil {
		x.c.throttledStart = x.w.now
		jobTime = oneOf(x.w.rng, jobTime, jobTime, jobTime, longJob)
	}
	x.after(x.w.between(0, jobTime), func() { x.finish(h) })
}

// finish ends a handler's run.
func (x *competitor) finish(h *heldJob) {
	if !slices.Contains(x.running, h) { // a neighbour has panicked
		return
	}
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
		if h.job.nature == failsOnce && h.attempt == x.group.maxAttempts {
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
	for _, h := range x.running {
		h.lostWith = max(h.lostWith, lostToJob)
	}
	x.client.nackInPanic(culprit)
	x.running = nil
	x.close()
}

// exit ends an orderly close.
func (x *competitor) exit() {
	if x.session != nil {
		x.session.leave(true, 0)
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
	if x.session == nil {
		return
	}
	for _, h := range x.session.open {
		h.lostWith, h.overslept = lostToFault, true
	}
}

// crash ends the process. Its unsent settlements and reports are lost. Mostly its connection ends at once. If its
// machine has died too, its latest writes are lost, and its claims time out before the broker notices.
func (x *competitor) crash(why workerLoss) {
	silent := x.w.chance(12)
	unsent, _ := x.client.pending()
	x.w.logf("%s crashes, silently %t, with unsent settlements %t", x.name, silent, unsent)
	if unsent {
		x.c.d.count("crashes with unsent settlements")
	}
	x.lost = why
	x.end()
	s := x.session
	if s == nil {
		return
	}
	for _, h := range s.open {
		h.lostWith = max(h.lostWith, why)
	}
	if !silent {
		s.leave(false, 0)
		return
	}
	s.up.cut()
	s.leave(false, x.w.between(contestAckWait/2, 2*contestAckWait))
}

// end ends the process, and starts its successor.
func (x *competitor) end() {
	x.ended = true
	x.w.after(x.w.between(0, 30*time.Millisecond), "worker", func() { x.c.launch(x.competitorKind) })
}
