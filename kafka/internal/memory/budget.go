// SPDX-License-Identifier: Apache-2.0

// Package memory bounds the memory of Kafka requests and responses, and pools their buffers.
package memory

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/protocol"
)

const (
	// A few connections can exhaust the shared budget, which would stop even the small requests of all
	// others. Each connection therefore has allowance bytes to itself for its pending requests.
	allowance = 256 << 10
	// maxBorrowed is the share of the server's budget above which a connection reads no new request.
	maxBorrowed = 16 << 20
	// If partly read requests hold the whole shared budget, each waits for the others forever.
	// budgetTimeout ends such a wait, and its connection closes.
	budgetTimeout = 10 * time.Second
)

// Budget accounts for the memory of one connection's pending requests.
type Budget struct {
	shared        *semaphore.Weighted
	own, borrowed atomic.Int64 // bytes in use of the connection's allowance, and of the shared budget
	current       *Charge      // the charge of the request being served; only the responder uses it
}

// NewBudget returns a connection's budget, which borrows from the server's beyond its allowance.
func NewBudget(shared *semaphore.Weighted) *Budget { return &Budget{shared: shared} }

// Overdrawn reports whether the connection has borrowed so much that it must read no new request.
func (b *Budget) Overdrawn() bool { return b.borrowed.Load() > maxBorrowed }

// Serve makes c the charge of the current request, to which [Budget.ReleaseCurrent],
// [Budget.CurrentBorrows] and [Budget.Borrow] refer.
func (b *Budget) Serve(c *Charge) { b.current = c }

// ReleaseCurrent releases the current request's charge. Further calls do nothing.
func (b *Budget) ReleaseCurrent() { b.Release(b.current) }

// CurrentBorrows reports whether the current request holds some of the shared budget.
func (b *Budget) CurrentBorrows() bool { return b.current.borrowed > 0 }

// Borrow adds size bytes of the shared budget to the current request, if they are available now.
func (b *Budget) Borrow(size int) bool {
	n := int64(size)
	if !b.shared.TryAcquire(n) {
		return false
	}
	b.borrowed.Add(n)
	b.current.borrowed += n
	return true
}

// Charge is the part of a budget that one request holds.
type Charge struct{ own, borrowed int64 }

// Reserve adds size bytes to a charge. Only the connection's reader calls it.
func (b *Budget) Reserve(ctx context.Context, to *Charge, size int) error {
	n := int64(size)
	if b.own.Load()+n <= allowance { // the responder only lowers own, so the sum stays within it
		b.own.Add(n)
		to.own += n
		return nil
	}
	if !b.shared.TryAcquire(n) {
		wait, cancel := context.WithTimeout(ctx, budgetTimeout)
		defer cancel()
		if err := b.shared.Acquire(wait, n); err != nil {
			return protocol.Refuse("the memory for pending Kafka requests is exhausted")
		}
	}
	b.borrowed.Add(n)
	to.borrowed += n
	return nil
}

// Release returns a charge to the budget, and empties it.
func (b *Budget) Release(c *Charge) {
	b.own.Add(-c.own)
	if c.borrowed > 0 {
		b.borrowed.Add(-c.borrowed)
		b.shared.Release(c.borrowed)
	}
	*c = Charge{}
}

// Fetch counts the bytes of all connections' responses and of the records that they have read
// ahead. Beyond its limit, nothing is read ahead and responses are small. No fetch waits for it, so
// consumers that stop reading cannot block others.
type Fetch struct {
	limit int64
	count atomic.Int64
}

// NewFetch returns an empty count with the given limit in bytes.
func NewFetch(limit int64) *Fetch { return &Fetch{limit: limit} }

// Add changes the count. It is safe for concurrent use.
func (m *Fetch) Add(bytes int) { m.count.Add(int64(bytes)) }

// Used returns the count.
func (m *Fetch) Used() int64 { return m.count.Load() }

// Exhausted reports whether the count has reached the limit.
func (m *Fetch) Exhausted() bool { return m.count.Load() >= m.limit }
