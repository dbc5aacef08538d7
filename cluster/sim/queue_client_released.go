// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire"
)

// releasedClient imitates the Go client of release 0.11 or 0.12, whose code the simulator cannot run.
type releasedClient struct {
	*competitor

	buffer  []*heldJob // received and not started
	suspect *heldJob   // offered, and not settled; no other job starts meanwhile

	unsent      []*heldJob // settled, and waiting for the next write
	unconfirmed int        // settlements without a response, including the unsent ones
	begun       uint64     // highest delivery number that has started in this session
	writeDue    bool
}

func (*releasedClient) joined(*group.Joined) {}

func (x *releasedClient) disconnected() {
	*x = releasedClient{competitor: x.competitor, writeDue: x.writeDue}
}

func (x *releasedClient) buffered() []*heldJob { return x.buffer }

func (x *releasedClient) pending() (unsent, unconfirmed bool) {
	return len(x.unsent) > 0, x.unconfirmed > 0
}

func (x *releasedClient) groupChanged(uint32, int64) {
	x.releaseBuffer()
	x.session.up.send(x.session.resume)
}

func (x *releasedClient) drain() {
	if x.session != nil {
		x.session.pause(true)
	}
	x.releaseBuffer()
}

func (x *releasedClient) nackInPanic(culprit *heldJob) {
	x.settle(culprit, group.Nack)
	for _, h := range x.running {
		h.reason = wire.ReasonLost
		x.settle(h, group.Nack)
	}
}

// receive takes a delivery or an offer.
func (x *releasedClient) receive(jobs []*heldJob, offer bool) {
	for _, h := range jobs {
		h.arrived, h.mayStart = x.w.now, !h.prefetched
		switch {
		case x.suspect != nil || x.closing:
			x.settle(h, group.Release)
		case offer:
			x.suspect = h
			x.session.pause(true)
			x.releaseBuffer()
		default:
			x.buffer = append(x.buffer, h)
		}
	}
	x.advance()
}

func (x *releasedClient) releaseBuffer() {
	for _, h := range x.buffer {
		x.settle(h, group.Release)
	}
	x.buffer = nil
}

// advance starts the jobs that may start, in the order of their arrival.
func (x *releasedClient) advance() {
	idle := len(x.running) == 0 && x.unconfirmed == 0
	switch h := x.suspect; {
	case x.closing && idle:
		x.exit()
	case h == nil:
		x.startBuffered()
		x.askAhead()
	case idle && h.op != 0:
		x.suspect = nil
		x.session.pause(x.closing)
	case idle && !h.asked:
		x.askOnDemand(h)
	case h.mayStart && !h.started && h.op == 0:
		x.start(h)
	}
}

func (x *releasedClient) startBuffered() {
	for len(x.running) < x.handlers && len(x.buffer) > 0 && x.buffer[0].mayStart {
		h := x.buffer[0]
		x.buffer = x.buffer[1:]
		x.start(h)
	}
}

// askAhead asks for the prefetched jobs within the start window. One on demand must wait for a free handler.
func (x *releasedClient) askAhead() {
	for i, h := range x.buffer {
		before := len(x.running) + i
		switch {
		case before >= x.window || h.OnDemand && before >= x.handlers:
			return
		case h.mayStart || h.asked:
		case h.OnDemand:
			x.askOnDemand(h)
		default:
			x.ask(h)
		}
	}
}

// askOnDemand sends the settlements of the finished jobs first, or a crash in this job would fail those too.
func (x *releasedClient) askOnDemand(h *heldJob) {
	x.write()
	h.demanded = true
	x.ask(h)
}

// ask extends a claim, which permits the job's start.
func (x *releasedClient) ask(h *heldJob) {
	h.asked = true
	x.session.extend([]*heldJob{h}, func(a shard.Answer) {
		h.mayStart = a.Err == nil && len(a.Failed) == 0
		if !h.mayStart && h.op == 0 {
			x.c.d.count("refused starts")
			x.buffer = slices.DeleteFunc(x.buffer, func(y *heldJob) bool { return y == h })
			x.settle(h, group.Release)
		}
		x.advance()
	})
}

// start gives a job to a handler, unless it has expired or its claim may soon.
func (x *releasedClient) start(h *heldJob) {
	if h.Expires != 0 && h.Expires <= x.c.d.now() {
		x.c.d.count("jobs that expired at a worker")
		x.settle(h, group.Release)
		return
	}
	if x.release == release011 && !h.asked && x.w.now-h.arrived > contestAckWait*3/4 {
		x.settle(h, group.Release)
		return
	}
	x.run(h)
	x.begun = max(x.begun, h.HandOut)
	x.scheduleWrite()
}

// settle queues a settlement. After a change of leader, only an ack can still count.
func (x *releasedClient) settle(h *heldJob, op group.Op) {
	h.op = op
	if x.session == nil || h.session != x.session && op != group.Ack {
		return
	}
	x.unsent = append(x.unsent, h)
	x.unconfirmed++
	x.scheduleWrite()
}

func (x *releasedClient) scheduleWrite() {
	if x.writeDue {
		return
	}
	x.writeDue = true
	x.after(x.w.between(0, x.linger), func() {
		x.writeDue = false
		x.write()
	})
}

// write sends the report of the started jobs, and the settlements.
func (x *releasedClient) write() {
	if x.session == nil {
		return
	}
	x.session.report(x.begun)
	for _, h := range x.unsent {
		x.session.settle([]*heldJob{h}, func(a shard.Answer) { x.settled(h, a) })
	}
	x.unsent = nil
}

// settled takes the response to a settlement, and repeats one that has no result.
func (x *releasedClient) settled(h *heldJob, a shard.Answer) {
	if a.Err == nil {
		x.unconfirmed--
		x.advance()
		return
	}
	s := x.session
	x.after(x.w.between(time.Millisecond, 100*time.Millisecond), func() {
		if x.session == s {
			x.unconfirmed--
			x.settle(h, h.op)
			x.advance()
		}
	})
}
