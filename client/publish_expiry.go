// SPDX-License-Identifier: Apache-2.0

package client

import "time"

// encodingWait is how long the expiry timer waits for run to finish encoding.
const encodingWait = time.Millisecond

// expiry enforces the delivery timeout while a lane has a stream, because run may then be blocked in
// a write. The write is left alone: it is the broker's backpressure, and resetting the lane would
// make the outcome of younger batches unknown. Without a stream, run limits its own waits, and knows
// the cause to report.
//
// The timer is not moved when a batch finishes, so a busy lane sets it about once per delivery
// timeout. lane.mu guards the fields.
type expiry struct {
	timer *time.Timer
	armed bool
}

// nextDeadline returns the deadline of the oldest batch, if there is one. The caller holds mu.
func (l *lane) nextDeadline() (at time.Time, ok bool) {
	if items := l.line.Items(); len(items) > 0 {
		return l.line.Extended(items[0].Deadline), true
	}
	if l.open != nil {
		return l.line.Extended(l.open.deadline), true
	}
	return at, false
}

// armExpiry sets the timer to the oldest batch's deadline. The caller holds mu.
func (l *lane) armExpiry() {
	at, pending := l.nextDeadline()
	x := &l.expiry
	x.armed = pending && l.health.stream != nil
	switch {
	case !x.armed:
	case x.timer == nil:
		x.timer = time.AfterFunc(time.Until(at), l.onExpiry)
	default:
		x.timer.Reset(time.Until(at))
	}
}

// forgetStream records that the lane has no stream any more. The caller holds mu.
func (l *lane) forgetStream() {
	l.noteTransfer()
	l.line.Lost()
	l.health.stream, l.health.proven = nil, false
	if l.expiry.armed {
		l.expiry.armed = false
		l.expiry.timer.Stop()
	}
}

func (l *lane) onExpiry() {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.health.stream
	if s == nil {
		return
	}
	if s.taken > s.sent.Load() {
		// Finishing a batch would recycle the builder that run is encoding.
		l.expiry.armed = true
		l.expiry.timer.Reset(encodingWait)
		return
	}
	l.expire(time.Now(), "")
	l.armExpiry()
	l.signal()
}

// expire fails the batches whose deadline has passed. why optionally describes the cause. The caller
// holds mu.
func (l *lane) expire(now time.Time, why string) {
	l.noteTransfer()
	if l.open != nil && !now.Before(l.line.Extended(l.open.deadline)) {
		l.seal()
	}
	l.line.Expire(now, why)
	l.finish(nil)
}

// noteTransfer tells the line how recently its connection has moved bytes. The caller holds mu.
func (l *lane) noteTransfer() {
	if s := l.health.stream; s != nil {
		l.line.Transferring(s.conn.Progress())
	}
}
