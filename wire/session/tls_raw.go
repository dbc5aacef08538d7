// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// maxResendPause is Linux's default limit on the pause between two retransmissions.
const maxResendPause = 2 * time.Minute

// rawConn is the TCP connection below TLS. It continues a write as long as the peer accepts data,
// because TLS cannot write again after a partial record. It distinguishes a bare TCP close from a
// TLS close_notify. Either direction can be cancelled while a call is blocked in it.
type rawConn struct {
	net.Conn
	out gatherer
	// socket is nil unless Conn is a plain TCP socket on Linux. wroteDirect is when its last direct write ended.
	socket      *plainSocket
	wroteDirect time.Time
	// standstill is how long a write may make no progress.
	standstill time.Duration
	// progress is the session's, once the socket belongs to a lane.
	progress *progress
	// reads counts the reads that have returned data; see [Lane.SocketReads].
	reads atomic.Uint64

	// endTurn is set while the server's handshake has a turn. The handshake's goroutine owns it.
	endTurn func()

	// closing is called once, when the connection is closed.
	closing func()

	mu sync.Mutex
	// noReads and noWrites are set when that direction is cancelled.
	noReads, noWrites, closed bool
	// hurry, if set, is the deadline for all writes.
	hurry time.Time
	// lastRead is set once the read deadline is final.
	lastRead bool
	// reading is set during a read, and readEnded is closed at its end if drain waits for that. A mutex in
	// their place would be held across I/O, and a wait for it would stop virtual time.
	reading   bool
	readEnded chan struct{}
}

// Read never returns io.EOF, which crypto/tls would treat as a clean end between two records.
func (r *rawConn) Read(p []byte) (int, error) {
	if !r.beginRead() {
		return 0, errGivenUp
	}
	defer r.endRead()
	var source io.Reader = r.Conn
	if r.socket != nil {
		source = r.socket
	}
	n, err := source.Read(p)
	if n > 0 {
		r.reads.Add(1)
	}
	// A read that is cut short has emptied the kernel's buffer.
	r.progress.read(n, n < min(len(p), recordSize))
	if errors.Is(err, io.EOF) {
		err = errCutOff
	}
	return n, err
}

// beginRead returns false after stopReads.
func (r *rawConn) beginRead() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.noReads {
		return false
	}
	r.reading = true
	return true
}

func (r *rawConn) endRead() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reading = false
	if r.readEnded != nil {
		close(r.readEnded)
		r.readEnded = nil
	}
}

// endReads is stopReads, and waits for the current read to return.
func (r *rawConn) endReads() {
	r.stopReads()
	ended := make(chan struct{})
	r.mu.Lock()
	reading := r.reading
	if reading {
		r.readEnded = ended
	}
	r.mu.Unlock()
	if reading {
		<-ended
	}
}

func (r *rawConn) Write(p []byte) (int, error) {
	r.leaveTurn() // first, because the write may wait for the client
	return r.out.Write(p)
}

func (r *rawConn) write(p []byte) (written int, err error) {
	if written = r.writeSmall(p); written == len(p) {
		return written, nil
	}
	moved := time.Now()
	for began := moved; ; began = time.Now() {
		late, err := r.armWrite()
		if err != nil {
			return written, err
		}
		n, err := r.Conn.Write(p[written:])
		r.progress.wrote(n, began)
		written += n
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return written, err
		}
		now := time.Now()
		if n > 0 {
			moved = now
		}
		if late || now.Sub(moved) >= r.standstill {
			return written, errStandstill
		}
	}
}

// writeSmall returns how much of a small write the socket has taken at once, which needs no deadline.
func (r *rawConn) writeSmall(p []byte) int {
	if r.socket == nil || len(p) > recordSize {
		return 0
	}
	r.mu.Lock()
	ending := r.noWrites || !r.hurry.IsZero()
	r.mu.Unlock()
	if ending {
		return 0
	}
	return r.socket.tryWrite(p)
}

// armWrite sets the deadline for one step of a write. It sets late if this step is the last.
func (r *rawConn) armWrite() (late bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.noWrites {
		return false, errGivenUp
	}
	t := time.Now().Add(min(watchEvery, r.standstill))
	if late = !r.hurry.IsZero() && !t.Before(r.hurry); late {
		t = r.hurry
	}
	return late, r.SetWriteDeadline(t)
}

// SetReadDeadline sets the read deadline. It has no effect after stopReads or endReadsBy.
func (r *rawConn) SetReadDeadline(t time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.noReads || r.lastRead {
		return nil
	}
	return r.Conn.SetReadDeadline(t)
}

// past returns an expired deadline, which wakes blocked calls.
func past() time.Time { return time.Unix(1, 0) }

// stopReads fails the current read and all later ones.
func (r *rawConn) stopReads() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noReads = true
	_ = r.Conn.SetReadDeadline(past()) // fails only if closed, when no read is blocked
}

// endReadsBy sets the final deadline for the current read and all later ones.
func (r *rawConn) endReadsBy(t time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastRead = true
	_ = r.Conn.SetReadDeadline(t) // fails only if closed
}

// stopWrites fails the current write and all later ones.
func (r *rawConn) stopWrites() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noWrites = true
	_ = r.SetWriteDeadline(past())
}

// finishBy sets a deadline for the current write and all later ones.
func (r *rawConn) finishBy(t time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hurry = t
	if !r.noWrites {
		_ = r.SetWriteDeadline(t)
	}
}

// shut half-closes the connection after the data already written.
func (r *rawConn) shut() {
	if c, ok := r.Conn.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite() // fails only if the connection is already broken
	}
}

// drain discards incoming data until the peer closes or the time is up. Other reads fail from then on.
func (r *rawConn) drain(within time.Duration) {
	r.endReads() // first, or the new deadline would keep that read waiting
	r.mu.Lock()
	_ = r.Conn.SetReadDeadline(time.Now().Add(within))
	r.mu.Unlock()
	buf := bigBuffers.Get().(*[bigBuffer]byte)
	defer bigBuffers.Put(buf)
	for {
		if _, err := r.Conn.Read(buf[:]); err != nil {
			return
		}
	}
}

// Close closes the connection; what was written still arrives.
func (r *rawConn) Close() error { return r.end(false) }

// kill closes the connection and discards data in flight.
func (r *rawConn) kill() { _ = r.end(true) }

func (r *rawConn) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closed
}

func (r *rawConn) end(now bool) error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return nil
	}
	r.closed = true
	closing := r.closing
	r.mu.Unlock()
	c, isTCP := r.Conn.(*net.TCPConn)
	switch {
	case isTCP && now:
		_ = c.SetLinger(0) // close with a TCP reset
	case isTCP:
		// If the peer's reader pauses, Linux discards a closed socket's unsent bytes once the pause
		// between its probes has reached the limit.
		limitResendPause(c, maxResendPause)
	}
	err := r.Conn.Close()
	if closing != nil {
		closing()
	}
	return err
}
