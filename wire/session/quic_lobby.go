// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"container/list"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// goneAfter is the silence after which a waiting dial is dropped. A client that gives up sends
	// nothing. One that still waits repeats its packets, and so enters again.
	goneAfter = 2 * time.Second
	// arrivalTime limits a turn until quic-go has the whole ClientHello. It is short because anyone
	// can send packets that lead to nothing. A ClientHello that is later takes its turn out of order.
	arrivalTime = 2 * time.Millisecond
	// computeTime limits the rest of a turn, in case the response is never written.
	computeTime = time.Second
	// A ClientHello spans several datagrams, at most burstGap apart. A later one begins a repetition.
	burstGap     = 100 * time.Millisecond
	maxDatagrams = 4

	// maxBacklog is how many bytes of the socket's buffer may be in use when a turn begins. The datagrams
	// there belong to earlier handshakes and to connections, or else wait to enter the lobby.
	maxBacklog = 64 << 10
	// backlogCheck is how often a waiting dial checks that.
	backlogCheck = 2 * time.Millisecond
	// maxYield is the longest time without a turn, so that bulk traffic cannot keep clients out.
	maxYield = 25 * time.Millisecond
	// maxYieldToParked is the same for the wait behind parked dials. Not every client knocks, and anyone can
	// forge a dial that ignores its invitation.
	maxYieldToParked = 50 * time.Millisecond
)

// lobby holds the first packets of QUIC dials until they get a turn; see turns.go. It sits between the
// socket and quic-go, which has no way to delay a dial: its hooks can only refuse, or block a connection
// that already has its memory and goroutines.
//
// It identifies a dial by its source address. It is safe for concurrent use.
type lobby struct {
	socket  net.PacketConn
	backlog func() (bytes int) // measures the socket's unread datagrams
	limit   int                // on waiting dials, and on parked ones

	// pending is set from an interruption of the reader until it has taken all released and outgoing datagrams.
	pending atomic.Bool

	mu       sync.Mutex
	free     int // turns; negative after some were taken out of order
	dials    map[netip.AddrPort]*lobbyDial
	waiting  list.List // of *lobbyDial, the most recently heard first
	invited  list.List // of *lobbyDial that have returned from parking and wait, the oldest first
	parked   parking
	released []heldDatagram
	outgoing []outgoingDatagram // the reader sends them, because a write may block
	admitted time.Time          // when a dial last got a turn in order
	overtook time.Time          // when one without an invitation did
	recheck  *time.Timer        // nil unless a dial yields
	closed   bool
}

// lobbyDial is an address that waits, has a turn, or has an unfinished handshake.
type lobbyDial struct {
	from netip.AddrPort

	place *list.Element // in the lobby's waiting or invited; nil unless the dial waits
	held  []heldDatagram
	heard time.Time
	// invited is set if the dial has returned from parking.
	invited bool

	turn       *time.Timer // ends the turn; nil without one
	handshakes int         // unfinished ones in quic-go
}

type heldDatagram struct {
	data, control []byte
	from          net.Addr
}

type outgoingDatagram struct {
	data string
	to   net.Addr
}

func newLobby(socket net.PacketConn, limit int) *lobby {
	l := &lobby{socket: socket, limit: limit, free: handshakeTurns(), dials: map[netip.AddrPort]*lobbyDial{}}
	l.parked = parking{dials: map[netip.AddrPort]*parkedDial{}, invitations: invitationsPerTurn * l.free}
	l.backlog = func() int { return socketBacklog(socket) }
	return l
}

// isHello reports whether a datagram may hold a ClientHello or a ServerHello. QUIC gives those a long
// header, and pads them. Packets of established connections have a short header.
func isHello(datagram []byte) bool { return len(datagram) >= minPacketSize && datagram[0]&0x80 != 0 }

// hold reports whether the lobby has taken a copy of a received datagram, which quic-go must not get yet.
func (l *lobby) hold(data, control []byte, addr net.Addr) bool {
	if string(data) == datagramKnock {
		l.knock(addr)
		return true
	}
	if !isHello(data) {
		return false
	}
	from := addressPort(addr)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || !from.IsValid() {
		return false
	}
	invited, stays := l.returnFromParking(from)
	if stays {
		return true
	}
	d := l.dials[from]
	switch {
	case d == nil && invited:
		d = l.dial(from)
		d.invited = true
		d.place = l.invited.PushBack(d)
	case d == nil && l.free > 0 && l.waiting.Len()+l.invited.Len()+len(l.parked.dials) == 0 && !l.backlogged():
		l.admitted = time.Now()
		l.beginTurn(l.dial(from), arrivalTime)
		return false
	case d == nil:
		if l.waiting.Len() >= l.limit {
			l.drop(l.waiting.Back().Value.(*lobbyDial))
		}
		d = l.dial(from)
		d.place = l.waiting.PushFront(d)
	case d.place == nil: // its handshake has begun
		return false
	}
	l.waiting.MoveToFront(d.place) // it leaves an invited dial where it is
	// The client measures its round trip by the packets that are acknowledged, so keep the latest.
	if time.Since(d.heard) > burstGap {
		d.held = nil
	}
	d.heard = time.Now()
	if len(d.held) < maxDatagrams {
		d.held = append(d.held, heldDatagram{bytes.Clone(data), bytes.Clone(control), addr})
	}
	l.admit()
	return true
}

// next sends the outgoing datagrams, and returns a released one if there is any. The reader must call it
// before each read of the socket, and again after a read that fails while pending is set.
func (l *lobby) next() (heldDatagram, bool) {
	if !l.pending.Load() {
		return heldDatagram{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.outgoing) > 0 {
		outgoing := l.outgoing
		l.outgoing = nil
		l.mu.Unlock()
		for _, d := range outgoing {
			_, _ = l.socket.WriteTo([]byte(d.data), d.to) // the client knocks again
		}
		l.mu.Lock()
	}
	if len(l.released) > 0 {
		first := l.released[0]
		l.released = l.released[1:]
		return first, true
	}
	l.released = nil
	l.pending.Store(false)
	if !l.closed { // else the deadline belongs to quic-go
		_ = l.socket.SetReadDeadline(time.Time{}) // the read reports any error
	}
	return heldDatagram{}, false
}

// began notes that quic-go has created a connection. The address's packets pass until settled is called.
func (l *lobby) began(from netip.AddrPort) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.dial(from)
	d.handshakes++
	if p := l.parked.dials[from]; p != nil { // a dial has one state, or else its packets would be dropped
		l.unpark(p)
	}
	if d.place != nil { // its turn had expired, and further packets have arrived
		l.release(d)
	}
}

// settled notes that a handshake has succeeded or failed.
func (l *lobby) settled(from netip.AddrPort) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.dials[from]
	d.handshakes--
	l.endTurn(d)
}

// computing notes that quic-go has a whole ClientHello, and begins to compute the response.
func (l *lobby) computing(from netip.AddrPort) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d := l.dials[from]; d != nil && d.handshakes > 0 {
		l.beginTurn(d, computeTime)
	}
}

// responded ends the turn of an address that is sent a ServerHello, a Retry or a refusal.
func (l *lobby) responded(to net.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d := l.dials[addressPort(to)]; d != nil && d.turn != nil {
		l.endTurn(d)
	}
}

// close drops the waiting and parked dials. Afterwards the lobby leaves the socket's deadline alone, because quic-go
// uses it to stop its reader.
func (l *lobby) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, d := range l.dials {
		if d.place != nil {
			l.drop(d)
		}
	}
	for _, p := range l.parked.dials {
		l.unpark(p)
	}
	l.released = nil
	l.outgoing = nil
	_ = l.socket.SetReadDeadline(time.Time{}) // fails only if the socket is closed
}

// The caller of the following methods holds mu.

// dial returns the address's entry, and creates it if necessary.
func (l *lobby) dial(from netip.AddrPort) *lobbyDial {
	d := l.dials[from]
	if d == nil {
		d = &lobbyDial{from: from}
		l.dials[from] = d
	}
	return d
}

// beginTurn gives d a turn for the given time, or renews the one that it has.
func (l *lobby) beginTurn(d *lobbyDial, life time.Duration) {
	if d.turn == nil {
		l.free--
	} else {
		d.turn.Stop()
	}
	var timer *time.Timer
	timer = time.AfterFunc(life, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if d.turn == timer {
			l.endTurn(d)
		}
	})
	d.turn = timer
}

// endTurn passes d's turn on, if it has one. d must not be waiting.
func (l *lobby) endTurn(d *lobbyDial) {
	if d.turn != nil {
		d.turn.Stop()
		d.turn = nil
		l.free++
	}
	if d.handshakes == 0 {
		delete(l.dials, d.from)
	}
	l.admit()
}

// admit gives the free turns to waiting dials. Whenever no invited dial waits, it invites further parked ones.
func (l *lobby) admit() {
	for l.free > 0 {
		next := l.invited.Front()
		if next == nil {
			l.invite()
			next = l.waiting.Front()
		}
		if next == nil {
			return
		}
		switch d := next.Value.(*lobbyDial); {
		case time.Since(d.heard) > goneAfter:
			l.drop(d)
		case l.backlogged(), !d.invited && l.yieldsToParked():
			l.admitLater()
			return
		default:
			l.admitted = time.Now()
			if !d.invited {
				l.overtook = l.admitted
			}
			l.beginTurn(d, arrivalTime)
			l.release(d)
		}
	}
}

// yieldsToParked reports whether dials without an invitation must wait. Invitations then set the pace, which follows
// the clients' responses. Otherwise new dials would take every turn, and a crowd would starve itself of CPU time.
func (l *lobby) yieldsToParked() bool {
	return l.parked.queue.Len() > 0 && time.Since(l.overtook) < maxYieldToParked
}

// backlogged reports whether new handshakes must yield to the datagrams in the socket.
//
// Turns alone do not protect a starved listener. They expire while their goroutines wait for the CPU, and cover
// only the first step of a connection. Every packet would then wait for seconds in front of the lobby.
func (l *lobby) backlogged() bool {
	return time.Since(l.admitted) < maxYield && l.backlog() > maxBacklog
}

func (l *lobby) admitLater() {
	if l.recheck != nil {
		return
	}
	l.recheck = time.AfterFunc(backlogCheck, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.recheck = nil
		l.admit()
	})
}

// release passes the datagrams of a waiting dial to the reader.
func (l *lobby) release(d *lobbyDial) {
	l.dequeue(d)
	l.released = append(l.released, d.held...)
	d.held = nil
	l.interruptReader()
}

// send has the reader send a datagram.
func (l *lobby) send(data string, to net.Addr) {
	l.outgoing = append(l.outgoing, outgoingDatagram{data, to})
	l.interruptReader()
}

func (l *lobby) interruptReader() {
	if !l.pending.Swap(true) {
		_ = l.socket.SetReadDeadline(past()) // fails only if the socket is closed
	}
}

// drop forgets a waiting dial.
func (l *lobby) drop(d *lobbyDial) {
	l.dequeue(d)
	delete(l.dials, d.from)
}

// dequeue ends a dial's wait. A list ignores the elements of another.
func (l *lobby) dequeue(d *lobbyDial) {
	l.waiting.Remove(d.place)
	l.invited.Remove(d.place)
	d.place = nil
}
