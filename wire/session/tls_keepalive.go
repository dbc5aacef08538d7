// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"math"
	"time"

	"margay.dev/wire"
)

// Proxies close a TCP connection that is silent for long, and TCP's own keepalives do not count there. The link
// has Alive messages for that. A lane's socket carries only frames, so it needs a *filler*: a frame that the
// peer ignores. The client sends fillerHeader, which the server's [Lane.ReadHeader] skips.

// maxSilence is the longest time for which a socket carries nothing.
const maxSilence = 18 * time.Second

var fillerHeader = wire.Header{Type: wire.TypePong, Corr: math.MaxUint64}

// isFiller reports whether the lane's reader must skip the frame.
func (l *Lane) isFiller(h wire.Header) bool {
	if h != fillerHeader {
		return false
	}
	s, ok := l.stream.(*tlsStream)
	return ok && s.conn.isServer()
}

// filler is the state of a lane's fillers. The stream's mu guards it.
type filler struct {
	lane  *Lane       // nil on a server, which sends none
	timer *time.Timer // sends the next; nil until the lane has a socket
}

// newClientLane returns the lane of a client's stream.
func (c *tlsConn) newClientLane(s *tlsStream) *Lane {
	l := newLane(c.shared, s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.filler.lane = l
	s.startFillers()
	return l
}

// setSocket gives the lane its socket. The caller holds mu, unless the stream is new.
func (s *tlsStream) setSocket(socket *tlsSocket) {
	s.raw, s.tls = socket.raw, socket.tls
	s.startFillers()
}

// startFillers does nothing until a client's lane has a socket. The caller holds mu.
func (s *tlsStream) startFillers() {
	f := &s.filler
	ready := s.raw != nil && f.lane != nil
	if ready && f.timer == nil && s.out == nil {
		f.timer = time.AfterFunc(maxSilence, func() { s.conn.spawn(s.sendFiller) })
	}
}

// sendFiller writes a filler and schedules the next, until the lane's writes end. It does so on a busy socket
// too, which costs less than noting the time of each write.
func (s *tlsStream) sendFiller() {
	s.mu.Lock()
	f := s.filler
	// The peer closes its socket after its Stop. Further bytes would provoke a TCP reset, which discards the
	// peer's last frames.
	if s.out != nil {
		s.mu.Unlock()
		return
	}
	f.timer.Reset(maxSilence)
	s.mu.Unlock()
	select {
	case f.lane.turn <- struct{}{}:
		defer func() { <-f.lane.turn }()
	default: // a write is in flight
		return
	}
	if !s.written.betweenFrames() {
		return
	}
	// After any other error, the lane's next write reports it.
	if _, err := s.writeSocket(wire.AppendHeader(nil, fillerHeader), false); errors.Is(err, errStandstill) {
		f.lane.writeFailed(err)
	}
}

// frameCursor follows the frames of a lane's writes, which may end inside one. A direct write has whole frames,
// and need not pass it.
type frameCursor struct {
	head     [wire.HeaderSize]byte
	headSize int  // the part of head that has been written
	rest     int  // the unwritten part of the current body
	lost     bool // a header was invalid
}

func (c *frameCursor) betweenFrames() bool { return c.headSize == 0 && c.rest == 0 && !c.lost }

func (c *frameCursor) advance(p []byte) {
	for !c.lost {
		n := min(c.rest, len(p))
		c.rest -= n
		p = p[n:]
		n = copy(c.head[c.headSize:], p)
		c.headSize += n
		p = p[n:]
		if c.headSize < len(c.head) {
			return
		}
		h, err := wire.ParseHeader(c.head)
		c.headSize, c.rest, c.lost = 0, int(h.Size), err != nil
	}
}
