// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"math/bits"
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
	if b.own.Load()+n <= allowance { // the responder only lowers own, so the sum stays within it
		b.own.Add(n)
		to.own += n
		return nil
	}
	if !b.shared.TryAcquire(n) {
		wait, cancel := context.WithTimeout(ctx, budgetTimeout)
		defer cancel()
		if err := b.shared.Acquire(wait, n); err != nil {
			return refuse("the memory for pending Kafka requests is exhausted")
		}
	}
	b.borrowed.Add(n)
	to.borrowed += n
	return nil
}

// borrow adds size bytes of the shared budget to a charge, if they are available now.
func (b *budget) borrow(to *charge, size int) bool {
	n := int64(size)
	if !b.shared.TryAcquire(n) {
		return false
	}
	b.borrowed.Add(n)
	to.borrowed += n
	return true
}

func (b *budget) release(c *charge) {
	b.own.Add(-c.own)
	if c.borrowed > 0 {
		b.borrowed.Add(-c.borrowed)
		b.shared.Release(c.borrowed)
	}
	*c = charge{}
}

// fetchMemory counts the bytes of all connections' responses and of the records that they have read
// ahead. Beyond its limit, nothing is read ahead and responses are small. No fetch waits for it, so
// consumers that stop reading cannot block others.
type fetchMemory struct {
	limit int64
	used  atomic.Int64
}

func (m *fetchMemory) add(bytes int) { m.used.Add(int64(bytes)) }

func (m *fetchMemory) exhausted() bool { return m.used.Load() >= m.limit }

// The capacities of pooled buffers are the powers of two from 1<<minBufferBits to 1<<maxBufferBits.
const (
	minBufferBits = 10
	maxBufferBits = 24
)

// buffers pools the buffers of batches and responses, so that idle connections hold none. There is
// one pool per capacity, or a small frame could hold a buffer of many megabytes.
var buffers [maxBufferBits + 1]sync.Pool

// getBuffer returns an empty buffer with a capacity of at least size.
func getBuffer(size int) *[]byte {
	if class := max(bits.Len(uint(max(size, 1)-1)), minBufferBits); class <= maxBufferBits {
		if b, ok := buffers[class].Get().(*[]byte); ok {
			return b
		}
		size = 1 << class
	}
	return new(make([]byte, 0, size))
}

func putBuffer(b *[]byte) {
	if class := bits.Len(uint(cap(*b))) - 1; class >= minBufferBits && class <= maxBufferBits {
		*b = (*b)[:0]
		buffers[class].Put(b)
	}
}

// pooledBytes is a growing byte slice in a pooled buffer. Its zero value is empty.
type pooledBytes struct{ buf *[]byte }

func (p *pooledBytes) size() int {
	if p.buf == nil {
		return 0
	}
	return len(*p.buf)
}

// grow returns the slice, with capacity for n more bytes.
func (p *pooledBytes) grow(n int) *[]byte {
	if p.buf == nil {
		p.buf = getBuffer(n)
	} else if old := p.buf; len(*old)+n > cap(*old) {
		p.buf = getBuffer(len(*old) + n)
		*p.buf = append(*p.buf, *old...)
		putBuffer(old)
	}
	return p.buf
}

// take moves the bytes of from to the end of p.
func (p *pooledBytes) take(from *pooledBytes) {
	if p.size() == 0 {
		*p, *from = *from, *p
	} else if from.size() > 0 {
		buf := p.grow(from.size())
		*buf = append(*buf, *from.buf...)
	}
	from.release()
}

func (p *pooledBytes) release() {
	if p.buf != nil {
		putBuffer(p.buf)
		p.buf = nil
	}
}
