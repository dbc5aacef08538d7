// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// A busy lane moves from the link to a socket of its own, and never back:
//
//  1. The client dials a socket, whose preface names the lane. The lane continues on the link meanwhile.
//  2. The server keeps the socket aside and accepts it, or refuses it.
//  3. The client sends Moved on the link, and writes to the socket from then on.
//  4. The server receives Moved, sends its own, and writes to the socket from then on.
//
// Step 3 alone decides the move. Before it, no byte of the lane is on the socket, so a socket that is
// refused, late or broken changes nothing. A reader turns to the socket only after the peer's Moved and
// all bytes before it, which keeps their order.

const (
	// A lane is busy if it carries moveBytes within moveWithin, in both directions together.
	moveBytes  = 32 << 10
	moveWithin = 2 * time.Second
	// The pause after a failed move doubles between these two. Each attempt costs the server a handshake.
	minMovePause = 4 * time.Second
	maxMovePause = 64 * time.Second
)

// moveState is the progress of a lane's move. The stream's mu guards it.
type moveState struct {
	// On the client:
	periodEnd time.Time
	bytes     int                // carried in the period that ends at periodEnd
	cancel    context.CancelFunc // ends the dial; nil unless one is in flight
	pause     time.Duration      // the wait after the last failure
	notBefore time.Time          // the end of that wait

	// On the server:
	offered *tlsSocket  // the accepted socket, until the client's Moved
	expiry  *time.Timer // closes offered
	expired bool        // an accepted socket was closed before any Moved

	over bool // the lane has ended
}

// carried counts bytes on the link, and starts the move of a client's busy lane. The caller holds mu.
func (s *tlsStream) carried(n int) {
	f, m := s.link, &s.link.move
	if !s.mayMove() {
		return
	}
	now := time.Now()
	if now.After(m.periodEnd) {
		m.periodEnd = now.Add(moveWithin)
		m.bytes = 0
	}
	m.bytes += n
	// A lane without credit moves too. Its reader may only be pausing, which a socket's buffers allow
	// for much longer before the write times out. A lane that only waits for the link's window must stay:
	// the path is full, and further sockets would take it from the link.
	busy := m.bytes >= moveBytes || f.credit == 0 || f.granted == 0
	if busy {
		s.startMove()
	}
}

// ExpectBulk tells a lane that it may carry much data. Over QUIC, its long runs of writes then yield to the
// connection's other lanes sooner. On a client over TLS to a distant server, it starts the lane's move to a
// socket, which takes four round trips.
func (l *Lane) ExpectBulk() {
	if q, ok := l.stream.(*quicStream); ok {
		q.priority.expectsBulk.Store(true)
		return
	}
	s, ok := l.stream.(*tlsStream)
	if !ok || s.link == nil || l.RoundTrip() < FarRoundTrip {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mayMove() {
		s.startMove()
	}
}

// mayMove reports whether the lane is a client's, and is on the link without a move in flight. The caller
// holds mu.
func (s *tlsStream) mayMove() bool {
	m := &s.link.move
	return !s.conn.isServer() && !s.link.moved && m.cancel == nil && !m.over
}

// startMove does nothing during the pause after a failed move. The caller holds mu.
func (s *tlsStream) startMove() {
	m := &s.link.move
	if time.Now().Before(m.notBefore) {
		return
	}
	ctx, cancel := context.WithTimeout(s.conn.life, s.conn.cfg.HandshakeTimeout)
	m.cancel = cancel
	if !s.conn.spawn(func() { s.move(ctx) }) {
		cancel()
	}
}

// move is steps 1 and 3.
func (s *tlsStream) move(ctx context.Context) {
	socket, err := s.conn.join(ctx, prefaceMove, s.number)
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &s.link.move
	m.cancel()
	m.cancel = nil
	switch {
	case err != nil:
		m.pause = wait.Double(m.pause, minMovePause, maxMovePause)
		m.notBefore = time.Now().Add(m.pause)
	case m.over:
		socket.raw.kill()
	default:
		socket.raw.progress = &s.conn.progress
		s.switchWrites(socket)
	}
}

// switchWrites sends Moved, after which the lane's bytes go to the socket. The caller holds mu.
func (s *tlsStream) switchWrites(socket *tlsSocket) {
	s.setSocket(socket)
	s.link.moved = true
	s.conn.queue(message{kind: msgMoved, lane: s.number})
	// Only now: the server must read Moved before the Data of a lane that takes this place.
	s.conn.leaveLink(s.number)
	wait.Signal(s.link.writable)
}

// offerSocket is step 2. If it returns nil, the lane owns the socket.
func (c *tlsConn) offerSocket(number uint64, socket *tlsSocket) error {
	c.state.Lock()
	s := c.lanes[number]
	c.state.Unlock()
	if s == nil || s.link == nil {
		return code.New(code.Unavailable, "move lane %d: the link has no such lane", number)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &s.link.move
	// A second socket never replaces the first. It may be a late one that the client has abandoned.
	if m.over || m.offered != nil || s.link.moved {
		return code.New(code.Unavailable, "move lane %d: the lane has ended or already has a socket", number)
	}
	socket.raw.progress = &c.progress // now, because the response's write reads it
	m.offered = socket
	// A client that has abandoned the socket does not say so.
	m.expiry = time.AfterFunc(c.cfg.HandshakeTimeout+c.cfg.Idle, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if m.offered == socket {
			m.expired = true
			m.takeOffered().raw.kill()
		}
	})
	return nil
}

func (m *moveState) takeOffered() *tlsSocket {
	socket := m.offered
	m.offered = nil
	m.expiry.Stop()
	return socket
}

// takeMoved is step 4, and handles its response on the client. The caller holds mu.
func (s *tlsStream) takeMoved() error {
	f, m := s.link, &s.link.move
	switch {
	case f.moved: // the server's response
	case m.offered != nil:
		s.switchWrites(m.takeOffered())
	case s.conn.isServer() && m.over: // the socket was closed with the lane
		s.conn.leaveLink(s.number)
	case m.expired: // the client's next bytes are lost
		s.conn.leaveLink(s.number)
		s.conn.queue(message{kind: msgReset, lane: s.number, code: code.Unavailable})
		err := code.New(code.Unavailable, "lane: its socket timed out before the lane moved there")
		s.end(err, err, false)
	default:
		return code.New(code.Protocol, "lane %d: the peer moved to a socket that does not exist", s.number)
	}
	f.peerMoved = true
	wait.Signal(f.readable)
	return nil
}

// endMove prevents a move, and frees the socket of an unfinished one. The caller holds mu.
func (s *tlsStream) endMove() {
	if s.link == nil {
		return
	}
	m := &s.link.move
	m.over = true
	if m.cancel != nil {
		m.cancel()
	}
	if m.offered != nil {
		m.takeOffered().raw.kill()
	}
}
