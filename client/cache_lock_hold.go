// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	renewalsPerTTL = 5
	// lockClockTolerance is how far the time of a shard's next leader may be ahead of the one that
	// stored the key. It is the brokers' timekeeper.Tolerance.
	lockClockTolerance = 500 * time.Millisecond
)

// safeUntil returns the time until which the last acknowledged put has certainly not expired. It counts
// from the sending, because the acknowledgement may have been delayed for any time. A tenth of the TTL
// allows for clocks whose rates differ (F3).
func (l *lock) safeUntil() time.Time {
	return l.last.sent.Add(l.ttl - l.ttl/10 - lockClockTolerance)
}

// tenure is the time in which a lock's function runs.
type tenure struct {
	*lock
	// deadline is when the lock is lost without a further renewal. A late renewal does not move it.
	deadline time.Time
	timer    *time.Timer // fires at the deadline
	// end ends the renewals and the function's context. The first call wins, so a lost lock stays lost.
	// Its cause is nil if the function has returned.
	end func(cause error)
}

// hold calls fn while it renews the key, and then releases the key.
func (l *lock) hold(ctx context.Context, fence LockFence, fn func(context.Context, LockFence) error) (err error) {
	working, endWork := context.WithCancelCause(ctx)
	// Renewals outlast ctx, because a function that is shutting down is still working.
	renewing, endRenewals := context.WithCancelCause(context.WithoutCancel(ctx))
	h := &tenure{lock: l, deadline: l.safeUntil(), end: func(cause error) {
		endRenewals(cause)
		endWork(context.Cause(renewing))
	}}
	h.timer = time.AfterFunc(time.Until(h.deadline), func() { h.end(h.overdue()) })
	defer h.timer.Stop()
	defer context.AfterFunc(l.k.c.ctx, func() { h.end(h.lost("the client is closed")) })()
	var renewer sync.WaitGroup
	renewer.Go(func() { h.keepRenewing(renewing) })

	defer func() {
		returned := time.Now()
		h.end(nil) // before the release, so that goroutines of fn stop before the next holder starts
		renewer.Wait()
		loss := AsError(context.Cause(renewing))
		if loss == nil && !returned.Before(h.deadline) { // after a pause, fn may return before the timer fires
			loss = h.overdue()
		}
		if loss == nil {
			l.release(ctx, releaseWait)
			return
		}
		l.release(ctx, abandonWait)
		if !errors.Is(err, loss) { // fn may have returned its context's cause
			err = errors.Join(loss, err)
		}
	}()
	return fn(working, fence)
}

// keepRenewing renews the key until ctx ends or the lock is lost.
func (h *tenure) keepRenewing(ctx context.Context) {
	interval := h.ttl / renewalsPerTTL
	retry := h.k.c.backoff()
	retry.Cap = min(retry.Cap, interval)
	for next := h.last.sent.Add(interval); ; {
		wait.Sleep(ctx, time.Until(next))
		if ctx.Err() != nil {
			return
		}
		if h.endIfOverdue() { // a renewal would only keep the next holder waiting
			return
		}
		err := h.renew(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			h.extend()
			retry.Reset()
			next = h.last.sent.Add(interval)
		case err.Code == code.Conflict:
			h.end(h.lost("its key has expired, or was deleted or overwritten"))
		case err.Class == Unknown, err.Code == code.Closed, logGone(err):
			// After an unknown outcome, the next renewal would not know which version to expect.
			h.end(h.lost("a renewal failed: " + err.Message))
		default:
			next = time.Now().Add(retry.Next())
		}
	}
}

// extend moves the deadline after a renewal, unless it has passed.
func (h *tenure) extend() {
	if h.endIfOverdue() {
		return
	}
	h.deadline = h.safeUntil()
	h.timer.Reset(time.Until(h.deadline))
}

// endIfOverdue does the timer's work if that is late, as it is when a paused process resumes.
func (h *tenure) endIfOverdue() (ended bool) {
	if time.Now().Before(h.deadline) {
		return false
	}
	h.end(h.overdue())
	return true
}

func (h *tenure) overdue() *Error { return h.lost("no renewal was acknowledged in time") }

// lost returns the error of a loss. It wraps no cause, because a caller takes [ErrConflict] to mean that
// the function was not called.
func (h *tenure) lost(reason string) *Error {
	return code.New(code.NoLongerOwner, "%s was lost: %s", h.lock, reason)
}
