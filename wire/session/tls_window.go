// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"time"
)

const (
	// firstWindow lets one lane use all its credit at once.
	firstWindow = linkWindow * 3 / 2
	minWindow   = 4 << 10
	maxWindow   = 256 << 10
	// minQueueing is the delay that lanes may always add to the link's round trip.
	minQueueing = 50 * time.Millisecond
	// maxProbes bounds the memory for a peer that does not reply.
	maxProbes = 256
)

// sendWindow bounds the Data that all lanes together have in flight on a link. TCP delivers in order, so those
// bytes delay every later response and ping. The lanes' credit is no such bound: it grows with their number.
//
// A *probe* is an Alive that requests a reply, which peers of every release send at once. The reply confirms
// that all earlier Data has arrived. Unlike a socket option, that covers the buffers of proxies too. The window
// then becomes what the link delivers in little more than its shortest round trip.
type sendWindow struct {
	size int
	// These count the bytes of Data since the link began.
	sent, probed, confirmed int64

	probes   []probe       // unanswered, the oldest first
	shortest time.Duration // the least time that a reply has taken; zero before the first
}

type probe struct {
	at       time.Time
	sent     int64 // the Data that precedes it
	inFlight int   // the part of that which was unconfirmed
}

func (w *sendWindow) inFlight() int { return int(w.sent - w.confirmed) }

// step is the Data between two probes. It is less than the window, so a full window always awaits a reply.
func (w *sendWindow) step() int { return w.size / 4 }

func (w *sendWindow) probeIsDue() bool {
	if w.probed == 0 { // an early one finds the round trip before there is a queue
		return w.sent >= smallWrite
	}
	return int(w.sent-w.probed) >= w.step()
}

// addProbe records a probe. If it returns false, the probe must not be sent.
func (w *sendWindow) addProbe() bool {
	if len(w.probes) >= maxProbes {
		return false
	}
	w.probes = append(w.probes, probe{at: time.Now(), sent: w.sent, inFlight: w.inFlight()})
	w.probed = w.sent
	return true
}

// confirm applies the reply to the oldest probe.
func (w *sendWindow) confirm() {
	if len(w.probes) == 0 {
		return
	}
	p := w.probes[0]
	w.probes = slices.Delete(w.probes, 0, 1)
	arrived := int(p.sent - w.confirmed)
	w.confirmed = p.sent

	took := max(time.Since(p.at), time.Microsecond)
	if w.shortest == 0 || took < w.shortest {
		w.shortest = took
	}
	allowed := w.shortest + max(minQueueing, w.shortest/2)
	fits := int(min(maxWindow, float64(p.inFlight)*allowed.Seconds()/took.Seconds()))
	if took > allowed {
		// One late reply may only be a lost packet, so it takes no more than half.
		w.size = max(minWindow, w.size/2, min(w.size, fits))
		return
	}
	// A quiet link shows nothing of its rate, but must recover from such replies.
	recovered := min(w.size+arrived, firstWindow)
	w.size = max(w.size, fits, recovered)
}

// probe sends an Alive that requests a reply. Every such message goes through here, because replies are matched
// by their order. The caller holds state, and starts the write.
func (c *tlsConn) probe() {
	if c.window.addProbe() {
		c.outbox = (&message{kind: msgAlive, code: 1}).append(c.outbox)
	}
}

// takeReply handles the reply to a probe.
func (c *tlsConn) takeReply() {
	c.state.Lock()
	defer c.state.Unlock()
	c.window.confirm()
	c.windowChanged()
}

// windowChanged is called with state held.
func (c *tlsConn) windowChanged() {
	if c.err == nil && c.window.probeIsDue() { // without it, a smaller window could stay full forever
		c.probe()
		c.flush()
	}
	c.callNextWriter()
}
