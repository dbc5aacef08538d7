// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// This file finds the links over TLS that connect, and cannot carry batches. QUIC does that by itself.
//
// Each lane has its own TCP connection, so pongs do not show that the data lane works. Neither side can
// judge alone. The dialer also gets no receipt if the link is thin or the peer's disk hangs, and the peer
// does not know whether anything was sent. So:
//
//  1. The dialer asks for a receipt if its last frames have none.
//  2. While a receipt is overdue, it sends an [overdue] notice with each ping.
//  3. The peer counts the notices during which its reader is ready, and gets not a single byte.
//  4. At stallNotices it responds with [stalled], and the dialer ends the session.
//
// Notices are counted instead of time, so a process that was paused blames no link.

// These frames pass only between brokers that have announced [Hello.Stalls].
const (
	typeOverdue wire.Type = 194
	typeStalled wire.Type = 195
)

const (
	// askAfter is how long frames may stay unconfirmed before the dialer asks for a receipt.
	askAfter = 500 * time.Millisecond
	// A receipt is overdue after overdueAfter plus overdueTrips round trips. TCP's retransmissions take
	// longer on a long path.
	overdueAfter, overdueTrips = 200 * time.Millisecond, 4
	// stallNotices lasts 3 s. That exceeds the silence that ends a session, so an outage is no stall.
	stallNotices = 30

	// A link also counts as stalled if earlyTimeouts sessions in a row time out before they are earlyAge old.
	// Its control lane or its handshakes are then what fails.
	earlyTimeouts, earlyAge = 2, helloTimeout + time.Second
	// minTimeoutAge is half of the silence that ends a session. A younger one was replaced, which has the same
	// error as a timeout. That can happen twice in a row, because dials overlap when the peer restarts.
	minTimeoutAge = time.Second
)

var (
	errStalled       = errors.New("pings arrive, but batches do not")
	errEarlyTimeouts = errors.New("connections open, and then time out")
	errNoHello       = errors.New("the other broker sent no handshake")
)

// overdue tells the peer that the dialer awaits a receipt.
type overdue struct {
	number uint32 // position among the notices since the last receipt, from 1
}

func (*overdue) Type() wire.Type { return typeOverdue }

func (*overdue) Size() int { return 4 }

func (o *overdue) Append(dst []byte) []byte { return le.AppendUint32(dst, o.number) }

func (o *overdue) Parse(body []byte) error {
	if len(body) != o.Size() {
		return fmt.Errorf("invalid overdue notice %.8x from another broker", body)
	}
	o.number = le.Uint32(body)
	return nil
}

// stalled tells the dialer that its data lane delivers nothing.
type stalled struct{}

func (*stalled) Type() wire.Type { return typeStalled }

func (*stalled) Size() int { return 0 }

func (*stalled) Append(dst []byte) []byte { return dst }

func (*stalled) Parse(body []byte) error {
	if len(body) > 0 {
		return fmt.Errorf("invalid report of a stall %.8x from another broker", body)
	}
	return nil
}

// watchReceipts performs the dialer's steps. Call it with each ping. It returns nil unless a notice is due.
func (o *outbox) watchReceipts() *overdue {
	o.mu.Lock()
	defer o.mu.Unlock()
	now, w := o.now(), &o.window
	if len(w.awaited) == 0 {
		if w.inFlight() > 0 && now-w.deliveredAt >= askAfter {
			o.writePiece(now, &piece{})
		}
		return nil
	}
	if now-max(w.deliveredAt, w.awaited[0].at) < overdueAfter+overdueTrips*w.trip {
		return nil
	}
	o.notices++
	return &overdue{number: o.notices}
}

// stallJudge counts the notices that an accepted session receives. Its control lane's reader owns it.
type stallJudge struct {
	reads   uint64 // the data lane's [session.Lane.SocketReads] at the last notice
	starved int    // notices since the data lane last showed any life
}

// hear counts a notice, and reports whether it completes a stall. held is set while the data lane's reader
// waits for the replicas.
func (j *stallJudge) hear(notice overdue, reads uint64, held bool) bool {
	switch {
	case notice.number == 1: // a receipt has arrived since the last notice
		j.starved = 0
	case reads != j.reads: // the link is only thin
		j.starved = 0
	case held: // the disk is slow
		j.starved = 0
	}
	j.reads = reads
	j.starved++
	return j.starved == stallNotices
}

func usesQUIC(conn session.Conn) bool {
	_, udp := conn.RemoteAddr().(*net.UDPAddr)
	return udp
}

// closeCode returns the code that tells the peer why its session has ended.
func closeCode(why error) code.Code {
	if errors.Is(why, errReplaced) {
		return code.Timeout
	}
	return code.Unavailable
}

// timedOut reports whether a session has ended because either side heard nothing.
func timedOut(err error) bool {
	// The peer's timeout may come first, and then arrives as its [closeCode].
	if errors.Is(err, errNoHello) || errors.Is(err, errReplaced) || errors.Is(err, code.Timeout) {
		return true
	}
	// Release 0.14 sends only the text; delete it in the next release.
	return strings.Contains(err.Error(), errReplaced.Error())
}

// judgeSession takes the cause with which a dialed session over TLS has ended, and its age. It returns why
// the link counts as stalled, or nil.
func (m *Mesh) judgeSession(node string, cause error, age time.Duration) error {
	earlier, _ := m.timeouts.LoadAndDelete(node)
	count, _ := earlier.(int)
	switch {
	case errors.Is(cause, errStalled):
		return errStalled
	case age > earlyAge || !timedOut(cause):
		return nil
	case age < minTimeoutAge:
		return nil
	case count+1 < earlyTimeouts:
		m.timeouts.Store(node, count+1)
		return nil
	}
	return errEarlyTimeouts
}
