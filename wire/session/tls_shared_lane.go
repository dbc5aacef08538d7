// SPDX-License-Identifier: Apache-2.0

package session

import (
	"io"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// linkWindow is a lane's initial and largest credit in each direction, in bytes.
const linkWindow = 32 << 10

// linkFlow is the state of a lane that started on the link. The stream's mu guards it.
type linkFlow struct {
	readable, writable chan struct{} // wake the reader and the writer; capacity 1

	unread   []byte // received bytes; nil if there are none, so that an idle lane holds no buffer
	granted  int    // bytes that the peer may still send
	consumed int    // bytes that were read, and not yet granted again
	credit   int    // bytes that may still be sent

	peerFinished bool // Finish has arrived, and follows unread
	peerMoved    bool // Moved has arrived: the socket's bytes follow unread
	moved        bool // Moved has been sent: writes go to the socket

	move moveState

	// The reader owns these two, without the lock.
	deadline    time.Time
	readsSocket bool
}

func newLinkFlow() *linkFlow {
	return &linkFlow{
		readable: make(chan struct{}, 1),
		writable: make(chan struct{}, 1),
		granted:  linkWindow,
		credit:   linkWindow,
	}
}

// takeShared applies the peer's Data, Credit, Finish or Moved. It returns a breach of the protocol.
func (s *tlsStream) takeShared(m message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.link
	switch {
	case m.kind == msgCredit:
		if f.credit+int(m.code) > linkWindow {
			return code.New(code.Protocol, "lane %d: the peer granted credit for more bytes than it was sent", s.number)
		}
		f.credit += int(m.code)
		wait.Signal(f.writable)
		return nil
	case f.peerMoved:
		return code.New(code.Protocol, "lane %d: message of type %d after the lane has moved", s.number, m.kind)
	case m.kind == msgMoved: // also after Finish, because the other direction may still need the socket
		return s.takeMoved()
	case f.peerFinished:
		return code.New(code.Protocol, "lane %d: message of type %d after the lane has finished", s.number, m.kind)
	case m.kind == msgFinish:
		f.peerFinished = true
		wait.Signal(f.readable)
		return nil
	}
	return s.takeData(m.data)
}

// takeData keeps p for the reader. The caller holds mu.
func (s *tlsStream) takeData(p []byte) error {
	f := s.link
	if len(p) > f.granted {
		return code.New(code.Protocol, "lane %d: the peer sent %d bytes with credit for %d", s.number, len(p), f.granted)
	}
	f.granted -= len(p)
	if len(p) == 0 || s.in != nil {
		return nil //nolint:nilerr // data that crosses our Stop or Reset breaks no rule
	}
	if f.unread == nil {
		f.unread = p
	} else {
		f.unread = append(f.unread, p...)
	}
	wait.Signal(f.readable)
	s.carried(len(p))
	return nil
}

// readLink waits for bytes from the link. It returns neither bytes nor an error once the rest of the lane
// is on the socket.
func (s *tlsStream) readLink(p []byte) (int, error) {
	f := s.link
	var late <-chan time.Time
	for {
		n, err := s.readUnread(p)
		if n > 0 || err != nil {
			return n, err
		}
		if f.readsSocket {
			_ = s.raw.SetReadDeadline(f.deadline) // the read reports any error
			return 0, nil
		}
		if late == nil && !f.deadline.IsZero() {
			late = time.After(time.Until(f.deadline))
		}
		select {
		case <-f.readable:
		case <-late:
			return 0, code.New(code.Timeout, "lane read: the rest of the frame did not arrive in time")
		}
	}
}

// readUnread is one attempt of readLink. The order of its cases is the order of the lane's bytes.
func (s *tlsStream) readUnread(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.link
	switch {
	case f.unread != nil:
		n := copy(p, f.unread)
		f.unread = f.unread[n:]
		if len(f.unread) == 0 {
			f.unread = nil
		}
		s.grant(n)
		return n, nil
	case s.in != nil:
	case f.peerFinished:
		s.in = io.EOF
	case f.peerMoved:
		f.readsSocket = true
	}
	return 0, s.in
}

// grant returns the credit of bytes that were read, half a window at a time. The caller holds mu.
func (s *tlsStream) grant(n int) {
	f := s.link
	f.consumed += n
	if f.consumed < linkWindow/2 || f.peerMoved || f.peerFinished {
		return
	}
	s.conn.queue(message{kind: msgCredit, lane: s.number, code: code.Code(f.consumed)})
	f.granted += f.consumed
	f.consumed = 0
}

// writeLink writes p to the link. If the lane moves meanwhile, it returns fewer bytes and no error.
func (s *tlsStream) writeLink(p []byte, more bool) (written int, err error) {
	var late <-chan time.Time
	var blocked time.Time // when the current wait began
	queued := false       // the write has waited for the link's window
	for written < len(p) {
		s.mu.Lock()
		if s.out != nil || s.link.moved {
			err = s.out
			s.mu.Unlock()
			break
		}
		n := s.sendData(p[written:], more)
		awaitsWindow := n == 0 && s.link.credit > 0
		queued = queued || awaitsWindow
		s.mu.Unlock()
		if n > 0 {
			if late != nil {
				s.conn.progress.resumed(blocked)
			}
			written += n
			late = nil
			continue
		}
		if late == nil {
			blocked = time.Now()
		}
		// A lane that waits for the window is not at fault. It may hold claims, which must last as long as
		// the connection.
		limit := s.conn.cfg.WriteTimeout
		if awaitsWindow {
			limit = s.conn.cfg.linkStandstill()
		}
		late = time.After(limit - time.Since(blocked))
		select {
		case <-s.link.writable:
		case <-s.done:
		case <-late:
			s.endWrites(code.New(code.Timeout, "lane write: %w", errStandstill))
		}
	}
	if queued {
		s.conn.stopWaiting(s)
	}
	return written, err
}

// sendData queues as much of p as the credit and the link's window allow. The caller holds mu, so that no Data
// can follow the lane's Moved.
func (s *tlsStream) sendData(p []byte, more bool) int {
	if s.link.credit == 0 {
		return 0
	}
	n := s.conn.queueData(s, p, s.link.credit, more)
	s.sent(n)
	return n
}

// sent accounts for bytes that were queued on the link. The caller holds mu.
func (s *tlsStream) sent(n int) {
	s.link.credit -= n
	s.carried(n)
}

// tryWrite queues all of p on the link, or returns false.
func (s *tlsStream) tryWrite(p []byte) bool {
	f := s.link
	if f == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out != nil || f.moved || len(p) > f.credit {
		return false
	}
	if !s.conn.tryQueueData(s, p) {
		return false
	}
	s.sent(len(p))
	return true
}

// finishOnLink ends the outbound direction, and returns false if that must be done on the socket. The
// caller holds mu.
func (s *tlsStream) finishOnLink() bool {
	if s.link == nil || s.link.moved {
		return false
	}
	s.conn.queue(message{kind: msgFinish, lane: s.number})
	s.finished = true
	s.out = laneError("lane write", 0, false)
	closeOnce(s.done)
	return true
}

// endLinkReads wakes the reader after s.in was set. The caller holds mu.
func (s *tlsStream) endLinkReads(keepUnread bool) {
	if s.link == nil {
		return
	}
	if !keepUnread {
		s.link.unread = nil
	}
	wait.Signal(s.link.readable)
}
