// SPDX-License-Identifier: Apache-2.0

package session

import "sync"

// gatherBytes holds eight full TLS records with their headers and tags.
const gatherBytes = 8 * (recordSize + 32)

var gatherBuffers = sync.Pool{New: func() any { return new([gatherBytes]byte) }}

// gatherer joins the records of a large write, because crypto/tls makes a system call for each. It also
// holds those of a direct write; see tls_direct.go.
type gatherer struct {
	write func([]byte) (int, error)

	// The lock is needed because a TLS reader writes too: alerts and key updates.
	mu  sync.Mutex
	buf *[gatherBytes]byte // nil unless it gathers, captures or has a remainder
	n   int
	err error // permanent, because records that TLS counts as sent are lost

	gathering, capturing bool
}

// gather runs f and joins its calls of Write. Everything is written by the time it returns.
func (g *gatherer) gather(f func() error) error {
	g.mu.Lock()
	g.flushRemainder()
	g.buf, g.gathering = gatherBuffers.Get().(*[gatherBytes]byte), true
	g.mu.Unlock()
	err := f()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flush()
	g.recycle()
	g.gathering = false
	if g.err != nil {
		return g.err
	}
	return err
}

func (g *gatherer) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flushRemainder()
	if g.n+len(p) > gatherBytes {
		if g.capturing { // a flush could block
			return 0, errCaptureFull
		}
		g.flush()
	}
	switch {
	case g.err != nil:
		return 0, g.err
	case g.buf == nil || len(p) > gatherBytes:
		return g.write(p)
	}
	g.n += copy(g.buf[g.n:], p)
	return len(p), nil
}

func (g *gatherer) flush() {
	if g.n > 0 {
		_, g.err = g.write(g.buf[:g.n])
		g.n = 0
	}
}
