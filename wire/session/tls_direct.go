// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/tls"
	"errors"
	"time"
)

// A direct write sends a small message from the caller's goroutine, which saves waking a writer:
//
//  1. The gatherer begins to capture, unless a write is in flight.
//  2. TLS encrypts the message into the gatherer's buffer.
//  3. One system call passes the kernel as much as it takes without waiting.
//  4. The gatherer keeps the *remainder*, and the caller has a writer drain it.
//
// No step blocks. The socket's reader writes too, an alert or a key update, and holds TLS's write lock
// meanwhile. If that write has reached the gatherer, step 1 fails. Otherwise it is captured, and ends at once.
//
// TLS counts a record as sent once it is encrypted. The remainder therefore stays at the front of the
// gatherer's buffer, where it precedes every later byte, including a close_notify.

// minDirectGap is less than any round trip. A message that follows a direct write sooner belongs to a burst,
// whose messages should share the writer's system call.
const minDirectGap = 5 * time.Microsecond

// writeDirect writes p through t without blocking. If taken is false, it has done nothing. Otherwise the
// caller must call [gatherer.drain] if remainder is not zero. Calls must not overlap.
func (r *rawConn) writeDirect(t *tls.Conn, p []byte) (taken bool, remainder int) {
	if r.socket == nil || len(p) == 0 || len(p) > recordSize || time.Since(r.wroteDirect) < minDirectGap {
		return false, 0
	}
	if !r.out.capture() {
		return false, 0
	}
	_, err := t.Write(p)
	remainder = r.out.release(r.socket.tryWrite)
	r.wroteDirect = time.Now()
	return err == nil, remainder // TLS repeats its error to the ordinary write
}

// capture is step 1, and reports whether it has begun.
func (g *gatherer) capture() bool {
	if !g.mu.TryLock() {
		return false
	}
	defer g.mu.Unlock()
	if g.buf != nil || g.err != nil {
		return false
	}
	g.buf, g.capturing = gatherBuffers.Get().(*[gatherBytes]byte), true
	return true
}

// errCaptureFull needs thousands of key updates within the moment of one encryption.
var errCaptureFull = errors.New("the peer has asked for too many TLS messages")

// release is steps 3 and 4, and returns the size of the remainder.
func (g *gatherer) release(tryWrite func([]byte) int) int {
	g.mu.Lock() // no holder waits while capturing is set
	defer g.mu.Unlock()
	g.capturing = false
	if g.n > 0 {
		g.n = copy(g.buf[:], g.buf[tryWrite(g.buf[:g.n]):g.n])
	}
	if g.n == 0 {
		g.recycle()
	}
	return g.n
}

// drain writes the remainder, unless another write has done so. It blocks as they do.
func (g *gatherer) drain() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flushRemainder()
	return g.err
}

// flushRemainder ends the state between steps 4 and the next write. The caller holds mu.
func (g *gatherer) flushRemainder() {
	if g.buf != nil && !g.gathering && !g.capturing {
		g.flush()
		g.recycle()
	}
}

func (g *gatherer) recycle() {
	gatherBuffers.Put(g.buf)
	g.buf = nil
}

// writeDirect is [rawConn.writeDirect] for a lane that writes to a socket of its own. The caller has the
// lane's turn.
func (s *tlsStream) writeDirect(p []byte) (taken bool, remainder int) {
	s.mu.Lock()
	onSocket := s.out == nil && (s.link == nil || s.link.moved)
	s.mu.Unlock()
	if !onSocket || s.fill > 0 {
		return false, 0
	}
	return s.raw.writeDirect(s.tls, p)
}

// drain writes the remainder of writeDirect, and fails as Write does.
func (s *tlsStream) drain() error { return s.writeError(s.raw.out.drain()) }

// writeOutbox makes a direct write of the link's messages, and reports whether nothing is left for
// [tlsConn.send]. The caller holds state, and sending is not set.
func (c *tlsConn) writeOutbox() (done bool) {
	if c.err != nil { // send also ends the link
		return false
	}
	taken, remainder := c.raw.writeDirect(c.tls, c.outbox)
	if taken {
		c.outbox = nil
	}
	return taken && remainder == 0
}
