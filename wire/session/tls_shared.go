// SPDX-License-Identifier: Apache-2.0

package session

import (
	"margay.dev/wire/code"
)

// With [alpnShared], lanes start on the link instead of a socket of their own. This file has the
// session's part of that, tls_shared_lane.go the flow of a lane's bytes, tls_window.go and tls_writers.go
// the bound on all lanes together, and tls_move.go the move of a busy lane to a socket.

const (
	// alpnShared is offered before [ALPN], over TLS only.
	alpnShared = "margay/2"
	// maxLinkLanes limits the lanes on one link, and with it the bytes that a peer can make us buffer.
	maxLinkLanes = 64
)

// protocols returns what a TLS listener accepts and a TLS dialer offers, the preferred one first.
// Brokers have an ALPN of their own, and so keep a socket for each lane: their pings and votes never
// wait behind a batch.
func (c Config) protocols() []string {
	if c.ALPN != ALPN || c.socketLanes {
		return []string{c.ALPN}
	}
	return []string{alpnShared, ALPN}
}

// openOnLink opens a client's lane, which has its permit. It returns nil if the lane needs a socket.
func (c *tlsConn) openOnLink() *tlsStream {
	c.state.Lock()
	defer c.state.Unlock()
	if !c.sharesLink || c.err != nil || len(c.onLink) >= maxLinkLanes {
		return nil
	}
	c.last++
	c.held[c.last] = struct{}{}
	// The server takes only a higher number for a new lane, so the opening Data is queued under the lock
	// that assigns the number. It is written with the link's next message.
	c.outbox = (&message{kind: msgData, lane: c.last}).append(c.outbox)
	return c.addOnLink(c.last)
}

// addOnLink registers a new lane. The caller holds state.
func (c *tlsConn) addOnLink(number uint64) *tlsStream {
	s := newTLSStream(c, number)
	s.link = newLinkFlow()
	c.lanes[number] = s
	c.onLink[number] = struct{}{}
	return s
}

// leaveLink stops counting a lane against maxLinkLanes.
func (c *tlsConn) leaveLink(number uint64) {
	c.state.Lock()
	defer c.state.Unlock()
	delete(c.onLink, number)
}

// takeShared handles Data, Credit, Finish and Moved. It never waits for a lane's reader.
func (c *tlsConn) takeShared(m message) error {
	s, opened, err := c.laneOf(m)
	if s == nil {
		return err
	}
	if err := s.takeShared(m); err != nil {
		return err
	}
	if opened {
		c.offer(s)
	}
	return nil
}

// laneOf returns the lane of a message, which Data may open. It returns neither a lane nor an error if
// the lane has ended, because messages can cross.
func (c *tlsConn) laneOf(m message) (s *tlsStream, opened bool, err error) {
	c.state.Lock()
	defer c.state.Unlock()
	s = c.lanes[m.lane]
	switch {
	case !c.sharesLink:
		return nil, false, unexpectedMessage(m)
	case s != nil && s.link == nil:
		return nil, false, code.New(code.Protocol, "lane %d did not start on the link", m.lane)
	case s != nil:
		return s, false, nil
	case m.lane <= c.last, c.err != nil:
		return nil, false, nil
	case m.kind != msgData, !c.isServer():
		return nil, false, code.New(code.Protocol, "lane %d was never opened", m.lane)
	case len(c.onLink) >= maxLinkLanes:
		return nil, false, code.New(code.Protocol, "the client opened more than %d lanes on the link", maxLinkLanes)
	case len(c.lanes) >= int(c.cfg.MaxLanes):
		return nil, false, code.New(code.Protocol, "the client exceeded the limit of %d lanes", c.cfg.MaxLanes)
	}
	c.last = m.lane
	return c.addOnLink(m.lane), true, nil
}

// queue is like post, for a caller that holds a lane's mu. It cannot end the session, which would take
// that lock, so listen checks the outbox's size.
func (c *tlsConn) queue(m message) {
	c.state.Lock()
	defer c.state.Unlock()
	if c.err == nil {
		c.put(m)
	}
}
