// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/overdraft"
)

const (
	// limitPatience is how long a new subscription, watch or consumer retries at a limit. The
	// broker may not have noticed yet that the application just closed another one.
	limitPatience = 250 * time.Millisecond
	// compactionPatience is how long writes to a full cache wait for compaction.
	compactionPatience = 2 * time.Second
)

// atLimit reports whether a broker refused a request because a count is at its limit. Retrying
// rarely helps until someone frees something, so the application gets such an error promptly. The
// read-only mode counts as a limit, because it too lasts until an operator acts.
func atLimit(err *Error) bool {
	if err.Code == code.ReadOnly {
		return true
	}
	return err.Code == code.ProducersFull || (err.Code == code.TooMany && err.Details.Set.Has(code.DetailLimit))
}

// stillAtLimit reports whether a set-up that began at start should fail with err.
func stillAtLimit(err *Error, start time.Time) bool {
	return atLimit(err) && time.Since(start) >= limitPatience
}

// queueIsFull reports whether a shard of a queue has reached its size limit. A quota's error names no shard.
func queueIsFull(err *Error) bool {
	return err.Code == code.StorageFull && err.Details.Set.Has(code.DetailLimit) && err.Details.Set.Has(code.DetailShard)
}

// abandons reports whether a refused batch should fail instead of being retried. Retrying would
// block the deletes queued after it, which may be what relieves the limit. The caller holds l.mu.
func (l *lane) abandons(err *Error, now time.Time) bool {
	if err.Code != code.StorageFull {
		return atLimit(err)
	}
	if queueIsFull(err) {
		return true // a waiting push would block an AckAndPublish after it, and so the queue's workers
	}
	// Deletes relieve a full memory cache, and a quota, whose error states the limit.
	deletesHelp := l.r.info.Storage == wire.StorageMemory || err.Details.Set.Has(code.DetailLimit)
	if !deletesHelp || l.r.info.Keep != wire.KeepNewest {
		// An external producer repeats the write itself. If it waited here, its request could end during
		// a resend, and the outcome would be unknown.
		return l.p.cfg.external
	}
	if l.fullSince.IsZero() {
		l.fullSince = now
	}
	return now.Sub(l.fullSince) >= compactionPatience
}

// culprit returns the index of the record that caused a batch to be refused. If a full cache names
// none and the batch holds deletes, the first put is taken, so that the deletes can succeed.
func culprit(b batch.Batch, err *Error) (index uint64, ok bool) {
	if index, ok = err.Details.Get(code.DetailIndex); ok || (err.Code != code.StorageFull && err.Code != code.TooMany) {
		return index, ok
	}
	var m batch.Meta
	deletes := false
	for metas, i := b.Metas(), uint64(0); ; i++ {
		if more, _ := metas.Next(&m); !more { // this client encoded the batch
			return index, ok && deletes
		}
		if m.Null {
			deletes = true
		} else if !ok {
			index, ok = i, true
		}
	}
}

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
	for _, it := range lineOf(l).Items() {
		if sum > limit {
			break
		}
		sum += it.Value.charged
	}
	return sum
}
