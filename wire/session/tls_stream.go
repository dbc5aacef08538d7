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

// tlsStream is a lane's stream over TLS: its own TCP connection, plus its messages on the link.
type tlsStream struct {
	conn   *tlsConn
	number uint64
	raw    *rawConn
	tls    *tls.Conn

	// held buffers a partial record until the next write. It belongs to the writer.
	held *[recordSize]byte
	fill int

	mu sync.Mutex
	// in and out are the errors that ended reading and writing. in is io.EOF if the peer finished.
	in, out error
	// finished is set when the outbound direction has ended cleanly, and dead when the TCP
	// connection is closed.
	finished, dead bool
	// told is closed once either side has given a reason for ending the lane.
	told, done chan struct{}
}

func newTLSStream(c *tlsConn, number uint64, raw *rawConn, t *tls.Conn) *tlsStream {
	raw.progress = &c.progress
	return &tlsStream{conn: c, number: number, raw: raw, tls: t, told: make(chan struct{}), done: make(chan struct{})}
}

func (s *tlsStream) Read(p []byte) (int, error) {
	s.mu.Lock()
	over := s.in
	s.mu.Unlock()
	if over != nil {
		return 0, over
	}
	if s.raw.unconfirmed {
		if err := s.confirm(); err != nil {
			return 0, err
		}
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

// Write fills whole records and hands many of them to the kernel at a time.
func (s *tlsStream) Write(p []byte, more bool) (int, error) {
	s.mu.Lock()
	over := s.out
	s.mu.Unlock()
	if over != nil || len(p) == 0 && s.fill == 0 {
		return 0, over
	}
	size := len(p)
	if s.fill > 0 || more && len(p) < recordSize {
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
		return s.Write(p[whole:], more)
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

func (s *tlsStream) SetReadDeadline(t time.Time) error { return s.raw.SetReadDeadline(t) }

func (s *tlsStream) Done() <-chan struct{} { return s.done }

// Finish sends a TLS close_notify, which alone makes the peer read io.EOF.
func (s *tlsStream) Finish() error {
	s.mu.Lock()
	over := s.out
	s.mu.Unlock()
	if over != nil {
		return over
	}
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
	s.mu.Unlock()
	if tell {
		s.conn.post(message{kind: msgStop, lane: s.number, code: c})
		s.raw.stopReads()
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
	s.mu.Unlock()
	s.raw.stopWrites()
}

// abandon ends both directions and discards data in flight.
func (s *tlsStream) abandon(in, out error) {
	s.mu.Lock()
	s.dead = true
	if s.in == nil {
		s.in = in
	}
	if s.out == nil {
		s.out = out
	}
	closeOnce(s.told)
	closeOnce(s.done)
	s.mu.Unlock()
	s.raw.kill()
}

// Release closes the TCP connection. If only the outbound direction has finished, it lingers until
// the peer ends its own, as CancelRead asked it to.
func (s *tlsStream) Release() {
	s.mu.Lock()
	linger := s.finished && !s.dead && !errors.Is(s.in, io.EOF)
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
	_ = s.raw.Close() // all data has been written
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
