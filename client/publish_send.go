// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"time"

	"margay.dev/client/internal/window"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// lost closes a failed stream. A late response cannot be mistaken for a new one, because tickets are
// never reused.
func (l *lane) lost(s *publishStream) {
	s.close()
	if errors.Is(s.err, session.ErrPathNarrowed) {
		l.p.c.router.PathNarrowed() // the link does so too, but the next stream could open on an old connection first
	}
	l.trouble = s.classify(s.err).Error()
	l.mu.Lock()
	l.forgetStream()
	if s.target.Moved() { // the previous leader's refusals do not apply to the new one
		lineOf(l).RetryBy(time.Now())
		l.change = leaderChange{}
	}
	l.finish(nil)
	patience := l.p.cfg.deliveryTimeout // for a record that arrives during the pause
	if at, ok := l.nextDeadline(); ok {
		patience = time.Until(at)
	}
	l.mu.Unlock()
	if s.useful.Load() || s.target.Moved() {
		l.backoff.Reset()
		return
	}
	// Back off after a stream that stored nothing.
	s.target.Pause(l.p.ctx, min(l.backoff.Next(), patience))
}

// connect opens a stream to the shard's leader, trying until the oldest batch's deadline.
func (l *lane) connect(ctx context.Context, until time.Time) *publishStream {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	target, _ := l.p.c.router.Resolve(ctx, l.r.info.Log, l.shard)
	s, err := openPublishStream(ctx, l, target)
	if err == nil {
		l.mu.Lock()
		lineOf(l).Up()
		l.health.stream = s
		l.armExpiry()
		l.mu.Unlock()
		l.trouble = ""
		return s
	}
	e := code.From(err)
	l.trouble = e.Message
	if e.Class == code.ClassFatal && e.Code != code.Closed {
		// The credential or protocol was rejected, so waiting does not help. The next record tries
		// again.
		l.mu.Lock()
		defer l.mu.Unlock()
		l.seal()
		lineOf(l).Abort(e.Code, e.Message)
		l.finish(nil)
		return nil
	}
	target.Pause(ctx, max(l.backoff.Next(), e.RetryAfter))
	return nil
}

// take returns the batches to write now. The caller holds mu.
func (l *lane) take(s *publishStream, kind turn, now time.Time) (items []*item) {
	s.notBefore = lineOf(l).Extended(now)
	s.move.blocked = false
	var total int64
	for l.mayTake(now) && (kind != urgentTurn || l.urgent()) && (kind == ownTurn || total < writeBytes) {
		l.paced = l.mustPace(s, now)
		if l.paced {
			break
		}
		size := l.nextBatch().charged
		if !s.reserve(size, now) {
			break
		}
		open := lineOf(l).Unwritten() == 0
		if open {
			l.seal()
		}
		it, ok := lineOf(l).Take(now)
		if !ok { // a named producer has stopped, or an old batch still awaits its response
			s.unreserve(size)
			break
		}
		if open && kind == waveTurn {
			s.rider.ticket, s.rider.records = it.Ticket, it.Value.count
		}
		s.assign(it.Ticket, size)
		l.pace.Sent(it.Ticket, now)
		items, s.taken = append(items, it), it.Ticket
		total += size
	}
	return items
}

// nextBatch returns the oldest unwritten batch, or nil if there is none. The caller holds mu.
func (l *lane) nextBatch() *flight {
	if queued := lineOf(l).Unwritten(); queued > 0 {
		return lineOf(l).Items()[lineOf(l).Len()-queued].Value
	}
	return l.open
}

// mustPace reports whether the next batch must wait although the line's window has space. The caller
// holds mu.
func (l *lane) mustPace(s *publishStream, now time.Time) bool {
	if l.p.cfg.external || lineOf(l).Outstanding() < window.Narrow {
		return false
	}
	next := l.nextBatch()
	// Large batches fill the link without a wider window. A sealed one gains nothing by waiting, and on a
	// shared lane the waves are spaced instead.
	return next.charged > bulkBatch || (next == l.open && s.shared == nil && now.Before(l.pace.Due()))
}

// mayTake fits the line's window to the next batch, and reports whether there is one that the window allows.
// The caller holds mu.
func (l *lane) mayTake(now time.Time) bool {
	next := l.nextBatch()
	// Without sequences, a lost connection would leave all outcomes of a wide window unknown.
	passes := !l.p.cfg.anonymous
	switch {
	case l.p.cfg.external:
	case passes && next != nil && next != l.open && next.single():
		lineOf(l).SetWindow(l.pace.SinglesLimit())
	default:
		lineOf(l).SetWindow(l.pace.Limit())
	}
	return next != nil && lineOf(l).Ready(now)
}

// single reports whether a sealed batch was ended early, by its own record or by the next. Full batches
// fill the link without a wider window.
func (f *flight) single() bool {
	return f.charged <= bulkBatch && (f.alone || f.charged <= cacheBatchBytes/4)
}

// encodingWait is how long the expiry timer waits for the writer to finish encoding.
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
	if items := lineOf(l).Items(); len(items) > 0 {
		return lineOf(l).Extended(items[0].Deadline), true
	}
	if l.open != nil {
		return lineOf(l).Extended(l.open.deadline), true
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
	lineOf(l).Lost()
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
		// Finishing a batch would recycle the builder that is being encoded.
		l.expiry.armed = true
		l.expiry.timer.Reset(encodingWait)
		return
	}
	l.expire(time.Now(), "")
	l.armExpiry()
	l.wakeRun()
}

// expire fails the batches whose deadline has passed. why optionally describes the cause. The caller
// holds mu.
func (l *lane) expire(now time.Time, why string) {
	l.noteTransfer()
	if l.open != nil && !now.Before(lineOf(l).Extended(l.open.deadline)) {
		l.seal()
	}
	lineOf(l).Expire(now, why)
	l.finish(nil)
}

// noteTransfer tells the line how recently its connection has moved bytes. The caller holds mu.
func (l *lane) noteTransfer() {
	if s := l.health.stream; s != nil {
		lineOf(l).Transferring(s.conn.Progress())
	}
}
