// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// allowance is the memory for pending requests that a connection has to itself. Small requests
	// therefore proceed while other connections exhaust the shared budget.
	allowance = 256 << 10
	// maxBorrowed is the share of the server's budget above which a connection reads no new request.
	maxBorrowed = 16 << 20
	// budgetTimeout limits the wait for the shared budget, which partly read requests may all hold.
	budgetTimeout = 10 * time.Second
)

// budget accounts for the memory of one connection's pending requests.
type budget struct {
	shared        *semaphore.Weighted
	own, borrowed atomic.Int64
}

// charge is the part of a budget that one request holds.
type charge struct{ own, borrowed int64 }

// reserve adds size bytes to a charge. Only the connection's reader calls it.
func (b *budget) reserve(ctx context.Context, to *charge, size int) error {
	n := int64(size)
	if b.own.Load()+n <= allowance {
		b.own.Add(n)
		to.own += n
		return nil
	}
	if !b.shared.TryAcquire(n) {
		wait, cancel := context.WithTimeout(ctx, budgetTimeout)
		defer cancel()
		if b.shared.Acquire(wait, n) != nil {
			return refuse("the memory for pending Kafka requests is exhausted")
		}
	}
	b.borrowed.Add(n)
	to.borrowed += n
	return nil
}

func (b *budget) release(c *charge) {
	b.own.Add(-c.own)
	if c.borrowed > 0 {
		b.borrowed.Add(-c.borrowed)
		b.shared.Release(c.borrowed)
	}
	*c = charge{}
}

// buffers pools the buffers of batches and responses, so that idle connections hold none.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

func getBuffer() *[]byte { return buffers.Get().(*[]byte) }

func putBuffer(b *[]byte) {
	*b = (*b)[:0]
	buffers.Put(b)
}
