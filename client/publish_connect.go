// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"time"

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
	l.held = false
	if s.target.Moved() { // the previous leader's refusals do not apply to the new one
		l.line.RetryBy(time.Now())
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
		l.line.Up()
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
		l.line.Abort(e.Code, e.Message)
		l.finish(nil)
		return nil
	}
	target.Pause(ctx, max(l.backoff.Next(), e.RetryAfter))
	return nil
}
