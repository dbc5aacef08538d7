// SPDX-License-Identifier: Apache-2.0

package session

import (
	"container/list"
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quic-go/quic-go"

	"margay.dev/wire/code"
)

// A QUIC dial that waits in a [lobby] gets no response. It would take the listener for dead, and be repeated
// with a new key share and a dozen more packets. A dial with [Config.Queued] is therefore parked:
//
//  1. If its handshake has not ended after firstKnock, the client knocks.
//  2. If the dial waits, the listener discards its packets, and responds that it is parked. Otherwise it does
//     not respond, and the handshake continues or times out.
//  3. The client abandons the handshake, on which the listener has spent nothing. It keeps the socket, and
//     keeps knocking. Either side forgets the other after a silence.
//  4. The listener invites the parked dials in order of arrival. New dials yield to them, and so are parked too.
//  5. The client begins a new handshake. The old one would take its wait for the path's round trip.
//
// The three datagrams begin with a zero byte, so a QUIC endpoint that does not know them drops them. No
// response is larger than a knock, so a forged source address gains nothing.
const (
	datagramKnock   = "\x00margay knock"
	datagramParked  = "\x00margay wait"
	datagramInvited = "\x00margay dial"
)

const (
	// firstKnock is early, because the client repeats its packets and dials other brokers until it is parked.
	firstKnock = 500 * time.Millisecond
	// knockEvery lets one knock or response be lost within a client's default silence of 4 s.
	knockEvery = 1500 * time.Millisecond
	// parkedGoneAfter is the silence after which a parked dial is dropped.
	parkedGoneAfter = 3 * knockEvery
	// invitationsPerTurn bounds the invitations in flight. More would admit distant clients faster, but a
	// slow listener must get through all of them before they knock again.
	invitationsPerTurn = 4
)

// parking is a lobby's parked dials. The lobby's mu guards it.
type parking struct {
	dials       map[netip.AddrPort]*parkedDial
	queue       list.List // of *parkedDial that have no invitation, the oldest first
	invitations int       // how many more may be in flight
}

type parkedDial struct {
	from       net.Addr
	knocked    time.Time
	place      *list.Element // nil once the dial is invited
	invitation *time.Timer   // ends the invitation; nil without one
}

func (p *parkedDial) gone() bool { return time.Since(p.knocked) > parkedGoneAfter }

// knock is step 2. It also responds to the later knocks of a parked dial.
func (l *lobby) knock(addr net.Addr) {
	from := addressPort(addr)
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.parked.dials[from]
	if p == nil {
		d := l.dials[from]
		if d == nil || d.place == nil || len(l.parked.dials) >= l.limit {
			return
		}
		l.drop(d)
		p = &parkedDial{from: addr}
		p.place = l.parked.queue.PushBack(p)
		if d.invited { // it has waited in the queue already
			l.parked.queue.MoveToFront(p.place)
		}
		l.parked.dials[from] = p
	}
	p.knocked = time.Now()
	if p.place == nil { // the invitation may have been lost
		l.send(datagramInvited, addr)
		return
	}
	l.send(datagramParked, addr)
	l.admit()
}

// The caller of the following three methods holds mu.

// invite is step 4.
func (l *lobby) invite() {
	for l.parked.invitations > 0 && l.parked.queue.Len() > 0 {
		p := l.parked.queue.Front().Value.(*parkedDial)
		if p.gone() {
			l.unpark(p)
			continue
		}
		l.parked.queue.Remove(p.place)
		p.place = nil
		l.parked.invitations--
		p.invitation = time.AfterFunc(goneAfter, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.parked.dials[addressPort(p.from)] == p {
				l.unpark(p)
				l.admit()
			}
		})
		l.send(datagramInvited, p.from)
	}
}

// returnFromParking is step 5, for a ClientHello. A dial without an invitation stays parked, because its client
// is about to abandon that handshake.
func (l *lobby) returnFromParking(from netip.AddrPort) (invited, stays bool) {
	p := l.parked.dials[from]
	if p == nil {
		return false, false
	}
	if p.place != nil && !p.gone() {
		return false, true
	}
	l.unpark(p)
	return p.place == nil, false
}

func (l *lobby) unpark(p *parkedDial) {
	delete(l.parked.dials, addressPort(p.from))
	if p.place != nil {
		l.parked.queue.Remove(p.place)
		return
	}
	p.invitation.Stop()
	l.parked.invitations++
}

// handshakeFunc begins a new QUIC handshake, and waits for its end.
type handshakeFunc func(context.Context) (*quic.Conn, error)

// knocker is the client's side.
type knocker struct {
	transport *quic.Transport
	listener  *net.UDPAddr
	cfg       Config
}

// dial calls handshake, and again for each invitation.
func (k knocker) dial(ctx context.Context, handshake handshakeFunc) (*quic.Conn, error) {
	if k.cfg.Queued == nil {
		return handshake(ctx)
	}
	// An invited dial knocks later, because it waits only for the other invited ones.
	for knockAfter := firstKnock; ; knockAfter = knockEvery {
		if conn, invited, err := k.attempt(ctx, knockAfter, handshake); !invited {
			return conn, err
		}
	}
}

// attempt runs one handshake. If the listener parks it, attempt waits for the invitation.
func (k knocker) attempt(ctx context.Context, knockAfter time.Duration, handshake handshakeFunc) (_ *quic.Conn, invited bool, _ error) {
	knocking, stop := context.WithCancel(ctx)
	defer stop()
	shaking, abandon := context.WithCancel(ctx)
	defer abandon()
	ended := make(chan error, 1)
	first := time.AfterFunc(knockAfter, func() { ended <- k.awaitInvitation(knocking, abandon) })
	conn, err := handshake(shaking)
	if parked := err != nil && shaking.Err() != nil && ctx.Err() == nil; parked {
		err = <-ended
		return nil, err == nil, err
	}
	stop()
	if !first.Stop() {
		_ = <-ended //nolint:staticcheck // errcheck requires the assignment; the handshake has decided the result
	}
	return conn, false, err
}

// awaitInvitation is steps 1 and 3. It calls abandon for each response.
func (k knocker) awaitInvitation(ctx context.Context, abandon func()) error {
	_, _ = k.read(ctx, time.Now())  // quic-go drops such datagrams until the first read
	var knockAt, silentAt time.Time // silentAt is zero until the listener responds
	for ctx.Err() == nil {
		if !time.Now().Before(knockAt) {
			_, _ = k.transport.WriteTo([]byte(datagramKnock), k.listener) // a failure leads to silence
			knockAt = time.Now().Add(knockEvery)
		}
		until := knockAt
		if !silentAt.IsZero() && silentAt.Before(until) {
			until = silentAt
		}
		switch datagram, err := k.read(ctx, until); {
		case err != nil:
			return err
		case datagram == datagramParked || datagram == datagramInvited:
			abandon()
			k.cfg.Queued()
			if datagram == datagramInvited {
				return nil
			}
			silentAt = time.Now().Add(k.cfg.HandshakeTimeout / 2)
		case !silentAt.IsZero() && !time.Now().Before(silentAt):
			return code.New(code.Unavailable, "dial %s: the server has queued the handshake, and then fallen silent", k.listener)
		}
	}
	return context.Cause(ctx)
}

// read returns the listener's next datagram that is not QUIC. It returns "" for another sender's, at the
// given time, or if ctx ends.
func (k knocker) read(ctx context.Context, until time.Time) (string, error) {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	buf := make([]byte, len(datagramKnock))
	n, from, err := k.transport.ReadNonQUICPacket(ctx, buf)
	switch {
	case err != nil && ctx.Err() == nil: // the socket has failed
		return "", err
	case err != nil || addressPort(from) != addressPort(k.listener):
		return "", nil
	}
	return string(buf[:n]), nil
}
