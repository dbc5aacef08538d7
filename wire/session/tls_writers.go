// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"slices"

	"margay.dev/wire/wait"
)

const (
	// A write of at most smallWrite bytes may exceed the link's window by smallReserve. Pings and most
	// responses then need not wait for a probe's reply.
	smallWrite   = 1 << 10
	smallReserve = 8 << 10
	// maxOutboxData is the size of the outbox from which lanes wait. The window alone does not bound it,
	// because a peer can send replies and credit without reading the link.
	maxOutboxData = 256 << 10
)

// linkWriters holds the lanes that wait for the link's [sendWindow]. They write one step each. The turns go
// alternately to the shortest write, so that a response passes many transfers, and to the longest wait, so that
// no lane starves. The connection's state guards it.
type linkWriters struct {
	waiting      []linkWriter // the longest wait first
	called       *tlsStream   // the lane that has the turn, and has been woken
	shortestNext bool
}

type linkWriter struct {
	lane *tlsStream
	size int // the rest of its write
}

func (q *linkWriters) index(s *tlsStream) int {
	return slices.IndexFunc(q.waiting, func(w linkWriter) bool { return w.lane == s })
}

func (q *linkWriters) add(s *tlsStream, size int) {
	if q.called == s { // it could not use the turn
		q.called = nil
	}
	if q.index(s) < 0 {
		q.waiting = append(q.waiting, linkWriter{s, size})
	}
}

func (q *linkWriters) remove(s *tlsStream) {
	if q.called == s {
		q.called = nil
	}
	if i := q.index(s); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
}

// callNextWriter wakes a waiting lane, if the link can take its bytes. The caller holds state.
func (c *tlsConn) callNextWriter() {
	q := &c.queued
	if q.called != nil || len(q.waiting) == 0 || c.space() <= 0 {
		return
	}
	next := q.waiting[0]
	if q.shortestNext {
		next = slices.MinFunc(q.waiting, func(a, b linkWriter) int { return cmp.Compare(a.size, b.size) })
	}
	q.shortestNext = !q.shortestNext
	q.called = next.lane
	wait.Signal(next.lane.link.writable)
}

// space returns the free part of the window. The caller holds state.
func (c *tlsConn) space() int {
	if c.err != nil || len(c.outbox) >= maxOutboxData {
		return -smallReserve // not even a small write fits
	}
	return c.window.size - c.window.inFlight()
}

// allowance returns how much of a write the lane may queue now. The caller holds state.
func (c *tlsConn) allowance(s *tlsStream, size int) int {
	space := c.space()
	switch {
	case size <= smallWrite && size <= space+smallReserve:
		return size
	case space <= 0:
		return 0
	case c.queued.called == s:
		return min(size, c.window.step())
	case len(c.queued.waiting) > 0:
		return 0
	}
	return min(size, max(space, c.window.step()))
}

// queueData queues as much of p as the window and the lane's credit allow. If that is nothing, the lane is woken
// for its turn, and must then call again or call [tlsConn.stopWaiting]. If more is set, the write to the socket
// may be left to the lane's next call.
func (c *tlsConn) queueData(s *tlsStream, p []byte, credit int, more bool) int {
	c.state.Lock()
	defer c.state.Unlock()
	n := min(c.allowance(s, len(p)), credit)
	if n == 0 {
		c.queued.add(s, len(p))
	} else {
		c.queued.remove(s)
		c.appendData(s.number, p[:n])
	}
	// A lane that is about to wait always writes, or the peer would send neither credit nor a reply.
	continues := more && n == len(p) && n < credit
	if !continues && c.err == nil {
		c.flush()
	}
	c.callNextWriter()
	return n
}

// tryQueueData queues and writes all of p, or returns false.
func (c *tlsConn) tryQueueData(s *tlsStream, p []byte) bool {
	c.state.Lock()
	defer c.state.Unlock()
	if c.allowance(s, len(p)) < len(p) {
		return false
	}
	c.appendData(s.number, p)
	c.flush()
	return true
}

// appendData adds p to the outbox, with the probes that become due. The caller holds state.
func (c *tlsConn) appendData(lane uint64, p []byte) {
	for part := range slices.Chunk(p, min(maxData, c.window.step())) {
		c.outbox = (&message{kind: msgData, lane: lane, data: part}).append(c.outbox)
		c.window.sent += int64(len(part))
		if c.window.probeIsDue() {
			c.probe()
		}
	}
}

// stopWaiting passes on the turn of a lane whose write has ended or moved.
func (c *tlsConn) stopWaiting(s *tlsStream) {
	c.state.Lock()
	defer c.state.Unlock()
	c.queued.remove(s)
	c.callNextWriter()
}
