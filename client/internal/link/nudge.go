// SPDX-License-Identifier: Apache-2.0

package link

import (
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire"
)

const (
	// nudgeInterval is added to two round trips.
	nudgeInterval = 250 * time.Millisecond
	// maxNudges bounds the pings for one silence, which may be a broker's and not a loss.
	maxNudges = 20
)

// nudger pings a QUIC connection while a response is late.
//
// QUIC doubles its pause after each failed resend. If another connection keeps a thin link's queue full,
// half of all packets can be dropped, and a lone request then waits for many seconds. Any later packet
// that arrives reveals the loss at once, and a ping causes one in each direction.
type nudger struct {
	// unanswered is set by a request and cleared by any response, so a busy connection sends no pings.
	unanswered atomic.Bool
	heard      atomic.Bool // a response has arrived since the last check
	armed      atomic.Bool

	mu    sync.Mutex
	timer *time.Timer
	sent  int // pings since the last response
}

// Asked notes that a request was sent on any lane.
func (c *Conn) Asked() {
	n := &c.nudger
	n.unanswered.Store(true)
	if n.armed.Load() || n.armed.Swap(true) {
		return
	}
	// Over TLS a busy lane has its own socket, which a ping does not touch. armed stays set.
	if c.RemoteAddr().Network() == "udp" {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.sent = 0
		n.heard.Store(false)
		c.scheduleNudge()
	}
}

// Heard notes that a response has arrived on any lane.
func (c *Conn) Heard() {
	c.nudger.heard.Store(true)
	c.nudger.unanswered.Store(false)
}

// scheduleNudge is called with the nudger's mu held.
func (c *Conn) scheduleNudge() {
	n, pause := &c.nudger, nudgeInterval+2*c.RoundTrip()
	if n.timer == nil {
		n.timer = time.AfterFunc(pause, c.nudge)
	} else {
		n.timer.Reset(pause)
	}
}

func (c *Conn) nudge() {
	n := &c.nudger
	n.mu.Lock()
	defer n.mu.Unlock()
	n.armed.Store(false) // first, so that a concurrent request is seen here or arms the timer itself
	if !n.unanswered.Load() || n.sent == maxNudges || c.Err() != nil {
		return
	}
	if heard := n.heard.Swap(false); heard { // the request may be very recent
		n.sent = 0
	} else {
		n.sent++
		c.reply(corrPing, &wire.Ping{})
	}
	n.armed.Store(true)
	c.scheduleNudge()
}
