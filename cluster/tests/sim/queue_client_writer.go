// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire"
)

// This file turns the frames of a [currentClient] into the requests of its sessions, and passes the responses back.

// write sends the core's frames.
func (x *currentClient) write(l *competitorLane) {
	if l.core.Overdue(x.w.wall()) { // as in the client, a Leave without a response ends the lane
		l.fail()
		return
	}
	frames, at := l.core.Gather(nil, x.w.wall())
	x.writers[l.first].set(at)
	for len(frames) > 0 {
		h, err := wire.ParseHeader([wire.HeaderSize]byte(frames))
		if err == nil {
			err = x.send(l, h, frames[wire.HeaderSize:][:h.Size])
		}
		if err != nil {
			x.c.report(fmt.Errorf("%s sends a bad frame: %w", x.name, err))
			return
		}
		frames = frames[wire.HeaderSize+h.Size:]
	}
	l.wantedAt, l.mostFree = 0, 0
	x.c.report(x.checkBytes(l))
	if x.groups[0].throttle != nil { // a surplus would seldom last until the next periodic check
		x.c.report(x.checkBuffer())
	}
}

func (x *currentClient) send(l *competitorLane, h wire.Header, body []byte) error {
	if h.Type == wire.TypeLeave {
		l.close()
		return nil
	}
	var (
		flow   wire.Flow
		settle wire.Settle
		extend wire.Extend
	)
	frame := map[wire.Type]wire.Frame{wire.TypeFlow: &flow, wire.TypeSettle: &settle, wire.TypeExtend: &extend}[h.Type]
	if frame == nil {
		return fmt.Errorf("unexpected type %s", h.Type)
	}
	if err := wire.ParseFrame(h, frame, body); err != nil {
		return err
	}
	switch {
	case h.Type == wire.TypeSettle:
		x.sendSettle(l, h.Corr, &settle)
	case h.Type == wire.TypeExtend:
		x.sendExtend(l, h.Corr, &extend)
	case flow.HasStartWindow:
		l.flow(&flow)
		x.c.report(x.checkCredit())
	case x.c.sharded(): // only its links can be slow
		l.receipt(flow.Begun)
	}
	return nil
}

func (x *currentClient) sendSettle(l *competitorLane, corr uint64, f *wire.Settle) {
	var jobs []*heldJob
	var positions []wire.SettleFailed // each job's position in the frame
	for i, run := range f.Runs {
		for k := range run.Count {
			h := x.jobs[deliveryKey{f.Shard, f.Generation, run.HandOut + uint64(k)}]
			if h.reason == longReason {
				x.c.report(checkReason(run.Reason))
			}
			h.reason = run.Reason
			for op, onWire := range settleOps {
				if onWire == run.Op {
					h.op = op
				}
			}
			if !h.started && h.Expires != 0 && h.Expires <= x.c.d.now() {
				x.c.d.count("jobs that expired at a worker")
			}
			x.stopWaiting(h)
			jobs = append(jobs, h)
			positions = append(positions, wire.SettleFailed{Run: uint32(i), Index: k})
		}
	}
	l.unanswered++
	x.c.aim(l, commonStep)
	if len(l.sessions) > 1 {
		x.c.aim(l, commonStep, x.c.endShard)
	}
	x.session(f.Shard).settle(jobs, func(a shard.Answer) {
		l.unanswered--
		var response wire.Settled
		for _, failed := range a.Failed {
			at := positions[failed.Index]
			at.Code = failed.Code
			response.Failed = append(response.Failed, at)
		}
		if a.Err != nil {
			x.wasRefused = true
			x.check(l.core.Refused(corr, a.Err, x.w.wall()))
		} else {
			x.check(l.core.Settled(corr, &response))
		}
		x.finishSettlements()
	})
}

func (x *currentClient) sendExtend(l *competitorLane, corr uint64, f *wire.Extend) {
	var jobs []*heldJob
	for _, t := range f.Tokens {
		h := x.jobs[deliveryKey{f.Shard, f.Generation, t.HandOut}]
		x.c.report(x.checkRequest(l, h))
		h.asked, h.touchedAt = true, x.w.now
		h.demanded = h.demanded || x.hasHandlerFor(h)
		jobs = append(jobs, h)
	}
	l.unanswered++
	if h := jobs[0]; h.offered || h.started {
		x.c.aim(l, rareStep)
	} else {
		x.c.aim(l, commonStep)
	}
	x.session(f.Shard).extend(jobs, time.Duration(f.ForUs)*time.Microsecond, func(a shard.Answer) {
		l.unanswered--
		if a.Err != nil {
			for _, h := range jobs {
				h.refused = true
			}
			x.check(l.core.Refused(corr, a.Err, x.w.wall()))
			return
		}
		var response wire.Extended
		for _, failed := range a.Failed {
			x.c.d.count("refused starts")
			x.stopWaiting(jobs[failed.Index])
			response.Failed = append(response.Failed, wire.ExtendFailed{Index: uint32(failed.Index), Code: failed.Code})
		}
		for i, h := range jobs {
			if slices.ContainsFunc(a.Failed, func(f group.Failed) bool { return f.Index == i }) {
				continue
			}
			h.permitted = true
			if h.started {
				x.c.d.count("extended claims")
			}
		}
		x.check(l.core.Extended(corr, &response, x.w.wall()))
	})
}

// hasHandlerFor reports whether a handler is free, and no other job of the lane has been demanded for it. A handler
// may turn to another lane if a broker is late. hasHandlerFor must not ask the core, which it checks.
func (x *currentClient) hasHandlerFor(h *heldJob) bool {
	if h.offered || x.style == relay { // checkNeighbours judges a suspect, and a relay asks only for a free handler
		return true
	}
	busy := len(x.running)
	// Before the request is written, a loop may stop waiting, and a late broker's jobs may take the handlers.
	if x.style == batchLoop || len(x.lanes) > 1 {
		busy = min(busy, x.handlers-h.session.lane.mostFree)
	}
	for _, other := range x.waiting {
		released := other.refused || other.recalled // the frame that says so may be unsent
		if other != h && other.demanded && !released && other.session.lane == h.session.lane {
			busy++
		}
	}
	return busy < x.handlers
}
