// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"golang.org/x/sync/semaphore"

	"margay.dev/wire/code"
	"margay.dev/wire/overdraft"
)

// publishBuffer counts the bytes of a client's unacknowledged records.
type publishBuffer struct {
	*semaphore.Weighted
	overdrawn overdraft.Debt
}

// Release frees bytes that [Publisher.charge] has reserved.
func (b *publishBuffer) Release(n int64) { b.Weighted.Release(b.overdrawn.Repay(n)) }

// charge reserves space in the client's buffer.
func (p *Publisher) charge(ctx context.Context, size int64) *Error {
	if p.c.budget.TryAcquire(size) {
		return nil
	}
	if size > p.c.cfg.bufferBytes {
		return code.New(code.TooLarge, "publish to %s: %d bytes exceed the client's buffer of %d bytes", p.name, size, p.c.cfg.bufferBytes).
			With(code.DetailLimit, uint64(p.c.cfg.bufferBytes))
	}
	if p.cfg.failWhenFull {
		return code.New(code.BufferFull, "publish to %s: the client's buffer of %d bytes is full of unacknowledged records", p.name, p.c.cfg.bufferBytes).
			With(code.DetailLimit, uint64(p.c.cfg.bufferBytes))
	}
	if total := p.c.cfg.bufferBytes; p.holdsAtMost(overdraft.Limit(total) - size) { // others have filled the buffer
		if borrowed := p.c.budget.overdrawn.Borrow(size, total); borrowed {
			return nil
		}
	}
	ctx, cancel := joinContexts(ctx, p.ctx)
	defer cancel()
	if err := p.c.budget.Acquire(ctx, size); err != nil {
		if p.ctx.Err() != nil {
			return errClosed("publisher of " + p.name)
		}
		return p.explain(ended(ctx, Refused, "publish to %s: waiting for buffer space", p.name))
	}
	return nil
}

// holdsAtMost reports whether the publisher's pending records take at most n bytes of the buffer.
func (p *Publisher) holdsAtMost(n int64) bool {
	for _, r := range p.allRoutes() {
		for _, l := range r.lanes {
			n -= l.chargedUpTo(n)
			if n < 0 {
				return false
			}
		}
	}
	return true
}

// chargedUpTo adds up the lane's share of the buffer, and stops once that exceeds the limit.
func (l *lane) chargedUpTo(limit int64) (sum int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open != nil {
		sum = l.open.charged
	}
	for _, it := range l.line.Items() {
		if sum > limit {
			break
		}
		sum += it.Value.charged
	}
	return sum
}
