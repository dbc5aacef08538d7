// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	renewalsPerTTL = 5
	// lockClockTolerance is how far the time of a shard's next leader may be ahead of the one that
	// stored the key. It is the brokers' timekeeper.Tolerance.
	lockClockTolerance = 500 * time.Millisecond
	// suspensionCheck is how often a holder reads the wall clock. Timers stop during a suspension.
	suspensionCheck = 250 * time.Millisecond
)

// forRenewals returns a handle of the cache with a publisher of its own. A publisher sends its writes
// in order, so a renewal would otherwise wait behind the client's conflicts and other writes.
func (k *Cache) forRenewals() *Cache {
	k.locks.start.Do(func() {
		p := k.c.Publisher(k.name, cacheWrites{}, publisherOption(func(p *publisherConfig) {
			p.failWhenFull = false // a publisher that waits may overdraw a buffer that others have filled
		}))
		context.AfterFunc(k.pub.ctx, p.cancel) // [handles] cancels only the cache's first publisher
		k.locks.renewals = &Cache{c: k.c, name: k.name, pub: p}
	})
	return k.locks.renewals
}

// tenure is the time in which a lock's function runs.
type tenure struct {
	*lock
	// basis is the last put that was acknowledged before the deadline. A late renewal does not replace it.
	basis atomic.Pointer[lockWrite]
	// end ends the renewals and the function's context. The first call wins, so a lost lock stays lost.
	// Its cause is nil if the function has returned.
	end func(cause error)
}

// remaining returns the time to the deadline, until which the key has certainly not expired. It counts
// from the sending, because the acknowledgement may have been delayed for any time. A tenth of the TTL
// allows for clocks whose rates differ (F3).
func (h *tenure) remaining() time.Duration {
	return h.ttl - h.ttl/10 - lockClockTolerance - h.age(h.basis.Load())
}

// hold calls fn while it renews the key, and then releases the key.
func (l *lock) hold(ctx context.Context, fn func(context.Context, LockFence) error) (err error) {
	working, endWork := context.WithCancelCause(ctx)
	// Renewals outlast ctx, because a function that is shutting down is still working.
	renewing, endRenewals := context.WithCancelCause(context.WithoutCancel(ctx))
	h := &tenure{lock: l, end: func(cause error) {
		endRenewals(cause)
		endWork(context.Cause(renewing))
	}}
	h.basis.Store(l.last)
	defer context.AfterFunc(l.k.c.ctx, func() { h.end(h.lost("the client is closed")) })()
	var keepers sync.WaitGroup
	keepers.Go(func() { h.keepRenewing(renewing) })
	keepers.Go(func() { h.enforceDeadline(renewing) })

	defer func() {
		h.endIfOverdue() // after a pause, fn may return before a timer fires
		h.end(nil)       // before the release, so that goroutines of fn stop before the next holder starts
		keepers.Wait()
		loss := AsError(context.Cause(renewing))
		if loss == nil {
			l.release(releaseWait)
			return
		}
		l.release(abandonWait)
		if !errors.Is(err, loss) { // fn may have returned its context's cause
			err = errors.Join(loss, err)
		}
	}()
	return fn(working, l.fence)
}

// enforceDeadline ends the tenure at its deadline, unless ctx ends first.
func (h *tenure) enforceDeadline(ctx context.Context) {
	for wait.Sleep(ctx, min(h.remaining(), suspensionCheck)) {
		if h.endIfOverdue() {
			return
		}
	}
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
	h.basis.Store(h.last)
}

// endIfOverdue ends the tenure if its deadline has passed.
func (h *tenure) endIfOverdue() (ended bool) {
	if h.remaining() > 0 {
		return false
	}
	h.end(h.lost("no renewal was acknowledged in time"))
	return true
}

// lost returns the error of a loss. It wraps no cause, because a caller takes [ErrConflict] to mean that
// the function was not called.
func (h *tenure) lost(reason string) *Error {
	return code.New(code.NoLongerOwner, "%s was lost: %s", h.lock, reason)
}
