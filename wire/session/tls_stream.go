// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"margay.dev/wire/code"
)

const (
	// recordSize is the most that a TLS record holds.
	recordSize = 16 << 10
	// explainWithin is how long a lane with a broken connection waits for the link to report the
	// cause. TCP does not order events across the two connections.
	explainWithin = 2 * time.Second
	// lingerFor is how long a locally closed lane waits for the peer to close it too. Closing the
	// socket immediately could discard data that the peer has not read.
	lingerFor = 5 * time.Second
)

var records = sync.Pool{New: func() any { return new([recordSize]byte) }}

// tlsStream is a lane's stream over TLS. Its bytes travel on the link, on its own TCP connection, or first
// on one and then on the other.
type tlsStream struct {
	conn   *tlsConn
	number uint64
	// link is nil if the lane has had a socket from the start.
	link *linkFlow
	// raw and tls are the lane's socket. A move sets them once, under mu.
	raw *rawConn
	tls *tls.Conn

	// held buffers a partial record until the next write. It belongs to the writer.
	held *[recordSize]byte
	fill int
	// written belongs to the writer too.
	written frameCursor

	mu sync.Mutex
	// in and out are the errors that ended reading and writing. in is io.EOF if the peer finished.
	in, out error
	// finished is set when the outbound direction has ended cleanly, and dead when the TCP
	// connection is closed.
	finished, dead bool
	// told is closed once either side has given a reason for ending the lane.
	told, done chan struct{}

	filler filler
}

func newTLSStream(c *tlsConn, number uint64) *tlsStream {
	return &tlsStream{conn: c, number: number, told: make(chan struct{}), done: make(chan struct{})}
}

// newSocketStream returns a lane that starts on a socket.
func newSocketStream(c *tlsConn, number uint64, socket *tlsSocket) *tlsStream {
	s := newTLSStream(c, number)
	s.setSocket(socket)
	s.raw.progress = &c.progress
	return s
}

// readsLink reports whether the reader, which alone may call it, has yet to turn to a socket.
func (s *tlsStream) readsLink() bool { return s.link != nil && !s.link.readsSocket }

func (s *tlsStream) Read(p []byte) (int, error) {
	if s.readsLink() {
		if n, err := s.readLink(p); n > 0 || err != nil {
			return n, err
		}
	}
	s.mu.Lock()
	over := s.in
	s.mu.Unlock()
	if over != nil {
		return 0, over
	}
	n, err := s.tls.Read(p)
	if n > 0 || err == nil {
		return n, nil // the next read repeats any error
	}
	if errors.Is(err, io.EOF) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.in == nil {
			s.in = io.EOF
		}
		return 0, s.in
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return 0, convert("lane read", err)
	}
	return 0, s.broken("lane read", err, &s.in)
}

func (s *tlsStream) Write(p []byte, more bool) (int, error) {
	s.written.advance(p)
	if s.link == nil || len(p) == 0 {
		return s.writeSocket(p, more)
	}
	n, err := s.writeLink(p, more)
	if n == len(p) || err != nil {
		return n, err
	}
	rest, err := s.writeSocket(p[n:], more)
	return n + rest, err
}

// writeSocket fills whole records and hands many of them to the kernel at a time.
func (s *tlsStream) writeSocket(p []byte, more bool) (int, error) {
	s.mu.Lock()
	over := s.out
	s.mu.Unlock()
	if over != nil || (len(p) == 0 && s.fill == 0) {
		return 0, over
	}
	size := len(p)
	if s.fill > 0 || (more && len(p) < recordSize) {
		if s.held == nil {
			s.held = records.Get().(*[recordSize]byte)
		}
		n := copy(s.held[s.fill:], p)
		s.fill += n
		p = p[n:]
		if len(p) == 0 && more {
			return size, nil
		}
		if err := s.put(s.held[:s.fill]); err != nil {
			return 0, err
		}
		s.fill = 0
		records.Put(s.held)
		s.held = nil
	}
	whole := len(p)
	if more {
		whole -= whole % recordSize
	}
	if err := s.put(p[:whole]); err != nil {
		return 0, err
	}
	if whole < len(p) {
		if _, err := s.writeSocket(p[whole:], more); err != nil {
			return 0, err
		}
	}
	return size, nil
}

// put writes through TLS.
func (s *tlsStream) put(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	var err error
	if len(p) <= recordSize {
		_, err = s.tls.Write(p)
	} else {
		err = s.raw.out.gather(func() error {
			_, err := s.tls.Write(p)
			return err
		})
	}
	return s.writeError(err)
}

// writeError ends the outbound direction after a failed write to the socket, and returns the cause.
func (s *tlsStream) writeError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, errStandstill) {
		err = code.New(code.Timeout, "lane write: %w", err)
		s.endWrites(err)
		return err
	}
	return s.broken("lane write", err, &s.out)
}

// broken determines why the TCP connection ended and stores that in which, either &s.in or &s.out.
func (s *tlsStream) broken(op string, err error, which *error) error {
	late := time.NewTimer(explainWithin)
	defer late.Stop()
	select {
	case <-s.told:
	case <-s.conn.life.Done():
	case <-late.C:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if *which == nil {
		if *which = s.conn.Err(); *which == nil {
			*which = code.New(code.Unavailable, "%s: %w", op, err)
		}
	}
	if which == &s.out {
		closeOnce(s.done)
	}
	return *which
}

func (s *tlsStream) SetReadDeadline(t time.Time) error {
	if s.readsLink() {
		s.link.deadline = t
		return nil
	}
	return s.raw.SetReadDeadline(t)
}

func (s *tlsStream) Done() <-chan struct{} { return s.done }

// Finish sends a msgFinish, or on a socket a TLS close_notify. Nothing else makes the peer read io.EOF.
func (s *tlsStream) Finish() error {
	s.mu.Lock()
	if over := s.out; over != nil || s.finishOnLink() {
		s.mu.Unlock()
		return over
	}
	s.mu.Unlock()
	err := s.tls.CloseWrite()
	s.mu.Lock()
	s.finished = err == nil
	s.mu.Unlock()
	s.endWrites(laneError("lane write", 0, false))
	return err
}

// endWrites records why nothing can be written any more.
func (s *tlsStream) endWrites(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		s.out = err
	}
	closeOnce(s.done)
}

// CancelRead asks the peer to stop writing, unless it has finished.
func (s *tlsStream) CancelRead(c code.Code) {
	s.mu.Lock()
	tell := s.in == nil && !s.dead
	if s.in == nil {
		s.in = laneError("lane read", 0, false)
	}
	closeOnce(s.told)
	s.endLinkReads(false)
	raw := s.raw
	s.mu.Unlock()
	if !tell {
		return
	}
	s.conn.post(message{kind: msgStop, lane: s.number, code: c})
	if raw != nil {
		raw.stopReads()
	}
}

func (s *tlsStream) Cancel(c code.Code) {
	s.mu.Lock()
	dead := s.dead
	s.mu.Unlock()
	if !dead {
		s.conn.post(message{kind: msgReset, lane: s.number, code: c})
	}
	s.abandon(laneError("lane", 0, false), laneError("lane", 0, false))
}

// hear applies a msgReset or msgStop from the link.
func (s *tlsStream) hear(m message) {
	if m.kind == msgReset {
		s.reset(m.code)
	} else {
		s.stopped(m.code)
	}
}

// reset handles the peer ending both directions.
func (s *tlsStream) reset(c code.Code) {
	s.abandon(laneError("lane read", c, true), laneError("lane write", c, true))
}

// stopped handles the peer ending its reads. Data that it has already sent can still be read.
func (s *tlsStream) stopped(c code.Code) {
	s.endWrites(laneError("lane write", c, true))
	s.mu.Lock()
	closeOnce(s.told)
	raw := s.raw
	s.mu.Unlock()
	if raw != nil {
		raw.stopWrites()
	}
}

// abandon ends both directions and discards data in flight.
func (s *tlsStream) abandon(in, out error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end(in, out, false)
}

// end is abandon with mu held. With keepUnread, bytes that the link has delivered can still be read.
func (s *tlsStream) end(in, out error, keepUnread bool) {
	s.dead = true
	if s.in == nil {
		s.in = in
	}
	if s.out == nil {
		s.out = out
	}
	closeOnce(s.told)
	closeOnce(s.done)
	s.endLinkReads(keepUnread)
	s.endMove()
	if s.raw != nil {
		s.raw.kill()
	}
}

// sessionEnded ends the lane with its session. A peer's last frames often share a packet with its
// msgClose, and stay readable.
func (s *tlsStream) sessionEnded(err error, closedByPeer bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end(err, err, closedByPeer)
}

// Release closes the TCP connection. If only the outbound direction has finished, it lingers until
// the peer ends its own, as CancelRead asked it to.
func (s *tlsStream) Release() {
	s.mu.Lock()
	s.endMove()
	if s.filler.timer != nil {
		s.filler.timer.Stop()
	}
	linger := s.raw != nil && s.finished && !s.dead && !errors.Is(s.in, io.EOF)
	s.mu.Unlock()
	if linger && s.conn.spawn(func() {
		s.raw.shut()
		s.raw.drain(lingerFor)
		s.gone()
	}) {
		return
	}
	s.gone()
}

func (s *tlsStream) gone() {
	if s.raw != nil {
		_ = s.raw.Close() // all data has been written
	}
	s.conn.forget(s)
}

// closeOnce is called under a mutex.
func closeOnce(c chan struct{}) {
	select {
	case <-c:
	default:
		close(c)
	}
}
