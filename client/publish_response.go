// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// This file passes a broker's responses to a [lane]'s line, and completes the batches that it has finished.

// handle processes a response whose correlation id is a ticket. An error ends the stream.
func (s *publishStream) handle(h wire.Header, body []byte) error {
	s.conn.Heard()
	switch {
	case s.retiring.Load():
		return errLaneEnded
	case h.Type == wire.TypePublished:
		if err := wire.ParseFrame(h, &s.published, body); err != nil {
			return err
		}
		if refusal := s.published.Refusal; refusal != nil {
			return s.refused(h.Corr, s.classify(refusal.Err()), &s.published)
		}
		s.useful.Store(true)
		return s.stored(h.Corr, &s.published)
	case h.Type == wire.TypeWaiting:
		return s.waiting(h.Corr, body)
	case h.Type == wire.TypeError:
		return s.parseError(h.Corr, body)
	}
	return frames.Unexpected(h, "publish")
}

// parseError passes an error to its batch. With correlation id 0 it ends the stream instead.
func (s *publishStream) parseError(corr uint64, body []byte) error {
	var e wire.Error
	if err := e.Parse(body); err != nil {
		return err
	}
	err := s.classify(e.Err())
	if corr == 0 {
		return err
	}
	if err.Code == code.Unauthenticated && s.l.p.c.renews() {
		// The token expired, perhaps while the machine slept. Retry with the renewed one.
		err.Class = Refused
	}
	return s.refused(corr, err, nil)
}

// checkOwed rejects a response to a batch that was not sent, which could otherwise finish a batch
// during its encoding. The caller holds the lane's mu.
func (s *publishStream) checkOwed(ticket uint64) error {
	if ticket > s.sent.Load() || !lineOf(s.l).Owed(ticket) {
		return code.New(code.Protocol, "publish lane: response to unknown request %d", ticket)
	}
	return nil
}

// waiting processes the report that a batch has reached its shard.
func (s *publishStream) waiting(ticket uint64, body []byte) error {
	var w wire.Waiting
	if err := w.Parse(body); err != nil {
		return err
	}
	l := s.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.checkOwed(ticket); err != nil {
		return err
	}
	l.noteTransfer() // the upload until now still counts
	lineOf(l).Waiting(ticket, w.Replicating, time.Now())
	return nil
}

func (s *publishStream) stored(ticket uint64, p *wire.Published) error {
	l := s.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.checkOwed(ticket); err != nil {
		return err
	}
	if err := lineOf(l).Note(ticket, p); err != nil {
		return err
	}
	now := time.Now()
	s.noteResponse(ticket, nil, now)
	lineOf(l).Acknowledged(ticket, now)
	lineOf(l).Stored(ticket, p.Reached.Has(wire.ReachedDuplicate))
	l.refusal.Store(nil)
	l.fullSince, l.change = time.Time{}, leaderChange{}
	l.succeeded()
	l.finish(p)
	l.wakeIfReady()
	return nil
}

// refused processes the error of a batch. p is the response that has carried it, or nil for an error frame.
func (s *publishStream) refused(ticket uint64, err *Error, p *wire.Published) error {
	l := s.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.checkOwed(ticket); err != nil {
		return err
	}
	if p != nil {
		if err := lineOf(l).Note(ticket, p); err != nil {
			return err
		}
	}
	s.noteResponse(ticket, err, time.Now())
	if lineOf(l).Requeue(ticket, err, (*flight).awaited) || l.leaveOutUnmatched(ticket, err) {
		l.finish(nil)
		l.wakeIfReady()
		return nil
	}
	settles := l.settles(ticket)
	abandon := l.abandons(err, time.Now())
	if abandon || err.Class == Fatal {
		if err = lineOf(l).Fence(ticket, err); err == nil {
			l.wakeIfReady()
			return nil
		}
		abandon = abandon || err.Class != Fatal // Fence has restored the earlier refusal
	}
	l.failed(ticket, err)
	if err.Class == Refused {
		earlier := l.refusal.Swap(err)
		repeated := earlier != nil && earlier.Code == err.Code
		if err.Code == code.StorageFull && !abandon && !repeated { // retries last until someone frees space
			l.p.c.cfg.logger.Warn("publishes wait for space", "log", l.r.info.Name, "error", err)
		}
	}
	if (abandon || err.Class == Fatal) && lineOf(l).Amend(ticket, func(f *flight) bool { return f.leaveOut(err, l.r.builders) }) {
		if err.Details.Refused.Empty() { // each refused record costs a resend of its batch
			l.maxBatchBytes = min(l.maxBatchBytes, cacheBatchBytes)
		}
		l.wakeIfReady()
		return nil
	}
	if abandon {
		lineOf(l).Abandon(ticket, err)
	} else if lost := lineOf(l).Failed(ticket, err, time.Now()); lost {
		l.p.c.cfg.logger.Warn("a shard no longer holds records it had acknowledged",
			"log", l.r.info.Name, "shard", l.shard, "generation", err.Generation)
	}
	if d := l.change.pause(l.p.c, err, leaderChangeTime); d < leaderChangeTime {
		lineOf(l).RetryBy(time.Now().Add(d))
	}
	if _, ofRecord := err.Details.Get(code.DetailIndex); !ofRecord && !settles && (err.Code == code.Deleted || err.Code == code.NotFound) {
		// The log was deleted. The next record looks the name up again.
		l.ended, l.fatal = true, err
		l.p.drop(l.r)
	}
	l.finish(nil)
	l.wakeIfReady()
	if (err.Code == code.ShuttingDown || err.Code == code.NotLeader) && lineOf(l).Outstanding() == 0 {
		return err // reconnect to the current leader
	}
	return nil
}

// settles reports whether the batch with the ticket settles messages. If so, NotFound may refer to
// their group rather than the log. The caller holds mu.
func (l *lane) settles(ticket uint64) bool {
	for _, it := range lineOf(l).Items() {
		if it.Ticket == ticket {
			return it.Value.encoded != nil && it.Value.encoded.HasSettlement()
		}
	}
	return false
}

// finish completes the futures of finished batches and releases their memory. The caller holds mu.
func (l *lane) finish(p *wire.Published) {
	if s := l.health.stream; s != nil && s.taken > s.sent.Load() && lineOf(l).Broken() != nil {
		// A refusal has stopped a named producer, and so has ended the batches that are being encoded too.
		l.wakeRun() // it completes them all once the writer is done
		return
	}
	for _, d := range lineOf(l).Finished() {
		f := d.Item.Value
		if f.independent() {
			f.decide(d.Err)
		}
		switch f.err = d.Err; {
		case d.Err == nil:
			f.stored(p)
			l.r.builders.recycle(f.encoded)
		case l.probeMissed(f, d.Err):
			f.err = nil
		case logGone(l.fatal) && logGone(d.Err) && l.r.redirect.offer(f):
			l.p.startRedirect(l.r)
			continue
		}
		l.p.complete(l.r, f)
	}
}

// complete makes a flight's outcome final and releases its memory.
func (p *Publisher) complete(r *route, f *flight) {
	if f.outcomes != nil {
		f.listFailures()
	}
	if f.err != nil || len(f.out) > 0 {
		p.remember(f)
	}
	// No other goroutine holds the builder. A batch cannot finish while it is being encoded: it has
	// no response yet, and [lane.onExpiry] and [lane.finish] wait for the encoding.
	if f.builder != nil {
		r.builders.put(f.builder)
		f.builder = nil
	}
	f.encoded = nil
	p.c.budget.Release(f.charged)
	close(f.done)
}
