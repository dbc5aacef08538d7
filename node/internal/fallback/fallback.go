// SPDX-License-Identifier: Apache-2.0

// Package fallback connects to another broker with TLS over TCP, or with QUIC if only that works.
// [Dial] makes one connection, and a [Memory] chooses its [Order] from the earlier ones.
package fallback

import (
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

const (
	// headStart is how long the first transport of an [Order] is tried alone, unless it fails sooner.
	headStart = 400 * time.Millisecond
	// retryInterval is the pause between two attempts over TLS.
	retryInterval = 100 * time.Millisecond

	// Once QUIC has connected, TLS may still win for a time that depends on what is known of the TCP port.
	// The peer's kernel responds to a TCP dial even if the broker is busy, so an unknown port gets little.
	unknownPortWait = 50 * time.Millisecond
	openPortWait    = 400 * time.Millisecond // no firewall seems to drop the port's packets
	handshakeWait   = time.Second            // the port has accepted a connection
)

// ErrSilent is the cause of a fallback if TLS has neither connected nor failed.
var ErrSilent = errors.New("no response")

// ErrStalled is the cause of a fallback in the order [AvoidTLS].
var ErrStalled = errors.New("an earlier connection over TCP has stalled")

// unused is the reason for closing a connection that has lost.
const unused = "another transport is used"

// Order says which transport is dialed first.
type Order int

// The orders of a dial.
const (
	Together Order = iota
	TLSFirst
	QUICFirst
	// AvoidTLS is like QUICFirst, but QUIC wins as soon as it connects.
	AvoidTLS
)

func (o Order) beginsWithQUIC() bool { return o == QUICFirst || o == AvoidTLS }

// Transports dial one address. They return once their context has ended, and a connection outlives it.
type Transports struct {
	// TLS calls accepted when its TCP connection is open.
	TLS  func(ctx context.Context, accepted func()) (session.Conn, error)
	QUIC func(ctx context.Context) (session.Conn, error)
}

// Result is the outcome of a dial that has connected.
type Result struct {
	Conn  session.Conn
	Cause error // why Conn uses QUIC; nil if it uses TLS
}

// Dial connects over TLS if it can, and otherwise over QUIC. It fails if neither connects.
//
// A link keeps its transport for as long as it lasts, so QUIC must not win by chance. If a peer restarts
// or a partition ends, QUIC can connect by a retransmission while TLS is between two attempts. TLS
// therefore gets a last attempt after QUIC has shown that the peer is up.
func Dial(ctx context.Context, order Order, transports Transports) (Result, error) {
	d := &dial{
		Transports: transports, order: order, portResponds: order == TLSFirst,
		events: make(chan event), decided: make(chan struct{}),
	}
	defer d.attempts.Wait()
	defer close(d.decided)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return d.run(ctx)
}

// eventKind is what an attempt reports.
type eventKind int

const (
	tcpAccepted eventKind = iota
	tlsEnded
	quicEnded
)

type event struct {
	kind eventKind
	conn session.Conn // nil unless the attempt has connected
	err  error
	last bool // the attempt began after QUIC had connected
}

// dial is the state of one call of [Dial]. Attempts only send events, so it needs no lock.
type dial struct {
	Transports
	order    Order
	attempts sync.WaitGroup
	events   chan event
	decided  chan struct{} // closed when run has returned

	// A nil channel is a timer that is not set.
	nextTLS, nextQUIC <-chan time.Time // start an attempt
	expiry            <-chan time.Time // ends the wait for TLS

	tlsBegan, quicBegan bool
	lastBegan           bool // TLS has had its last attempt
	portResponds        bool // the TCP port has accepted or refused a connection
	handshaking         bool // an attempt over TLS has its TCP connection
	tlsErr, quicErr     error
	spare               session.Conn // QUIC's connection
}

func (d *dial) run(ctx context.Context) (Result, error) {
	d.begin(ctx)
	for d.tlsErr == nil || d.quicErr == nil {
		select {
		case <-d.nextTLS:
			d.startTLS(ctx)
		case <-d.nextQUIC:
			d.startQUIC(ctx)
		case <-d.expiry:
			return d.withoutTLS()
		case e := <-d.events:
			switch {
			case e.kind == tcpAccepted:
				d.accepted()
			case e.kind == quicEnded && e.err == nil && d.order == AvoidTLS:
				return Result{e.conn, ErrStalled}, nil
			case e.kind == quicEnded:
				d.quicEnded(ctx, e)
			case e.err == nil:
				discard(d.spare)
				return Result{Conn: e.conn}, nil
			case e.last:
				d.tlsErr = e.err
				return d.withoutTLS()
			default:
				d.tlsFailed(ctx, e.err)
			}
		}
	}
	return d.withoutTLS()
}

func (d *dial) begin(ctx context.Context) {
	if d.order.beginsWithQUIC() {
		d.nextTLS = time.After(headStart)
	} else {
		d.startTLS(ctx)
	}
	if d.order == TLSFirst {
		d.nextQUIC = time.After(headStart)
	} else {
		d.startQUIC(ctx)
	}
}

func (d *dial) startTLS(ctx context.Context) {
	last := d.spare != nil
	if d.lastBegan {
		return
	}
	d.tlsBegan, d.lastBegan, d.nextTLS = true, last, nil
	d.attempts.Go(func() {
		conn, err := d.TLS(ctx, func() { d.report(event{kind: tcpAccepted}) })
		d.report(event{kind: tlsEnded, conn: conn, err: err, last: last})
	})
}

func (d *dial) startQUIC(ctx context.Context) {
	if d.quicBegan {
		return
	}
	d.quicBegan, d.nextQUIC = true, nil
	d.attempts.Go(func() {
		conn, err := d.QUIC(ctx)
		d.report(event{kind: quicEnded, conn: conn, err: err})
	})
}

// report passes an event to run, or closes its connection if the dial has been decided.
func (d *dial) report(e event) {
	select {
	case d.events <- e:
	case <-d.decided:
		if e.err == nil {
			discard(e.conn)
		}
	}
}

func (d *dial) accepted() {
	d.portResponds, d.handshaking = true, true
	if d.expiry != nil {
		d.expiry = time.After(handshakeWait)
	}
}

func (d *dial) tlsFailed(ctx context.Context, err error) {
	d.tlsErr, d.handshaking, d.portResponds = err, false, true
	d.startQUIC(ctx)
	if d.spare != nil {
		d.startTLS(ctx)
	} else {
		d.nextTLS = time.After(retryInterval)
	}
}

// quicEnded decides how much longer TLS is awaited.
func (d *dial) quicEnded(ctx context.Context, e event) {
	if d.quicErr = e.err; e.err != nil {
		switch {
		case !d.tlsBegan: // UDP may be blocked by now
			d.startTLS(ctx)
			d.expiry = time.After(openPortWait)
		case !d.portResponds:
			d.expiry = time.After(unknownPortWait)
		}
		return
	}
	d.spare = e.conn
	switch {
	case d.handshaking:
		d.expiry = time.After(handshakeWait)
	case d.portResponds:
		d.startTLS(ctx)
		d.expiry = time.After(openPortWait)
	case d.order == QUICFirst:
		d.expiry = time.After(0)
	default:
		d.startTLS(ctx)
		d.expiry = time.After(unknownPortWait)
	}
}

// withoutTLS returns QUIC's connection, or the error that says most.
func (d *dial) withoutTLS() (Result, error) {
	if d.spare == nil {
		if d.tlsErr == nil || (!errors.Is(d.quicErr, code.Unavailable) && errors.Is(d.tlsErr, code.Unavailable)) {
			return Result{}, d.quicErr
		}
		return Result{}, d.tlsErr
	}
	// In TLS 1.3 a dial succeeds before the peer has checked our certificate, so a peer that refuses both
	// transports would seem to lack only one.
	if err := d.spare.Err(); err != nil {
		discard(d.spare)
		return Result{}, err
	}
	if d.tlsErr == nil {
		return Result{d.spare, ErrSilent}, nil
	}
	return Result{d.spare, d.tlsErr}, nil
}

// discard closes a connection on which nothing has been sent, if there is one.
func discard(conn session.Conn) {
	if conn != nil {
		session.Abandon(conn, code.Closed, unused)
		_ = conn.Close(code.Closed, unused) // only waits for its goroutines
	}
}
