// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"time"

	"margay.dev/wire/code"
)

const (
	// maxDials limits the lanes of one session that are dialed concurrently.
	maxDials = 16
	// maxLaneLimit is the highest lane limit that a server may announce.
	maxLaneLimit = 1 << 20
)

// NetDial opens a TCP connection or a substitute for one.
type NetDial func(ctx context.Context, addr string) (net.Conn, error)

// DialTLS connects to addr ("host:port") with TLS over TCP. Lanes share one TCP connection
// until they are busy, if the server allows that, and otherwise have one each. If dial is nil, it uses
// the system's dialer and staggers the host's addresses as [DialQUIC] does. If DialTLS returns an
// error, no request was sent.
func DialTLS(ctx context.Context, dial NetDial, addr string, t *tls.Config, cfg Config) (Conn, error) {
	cfg = cfg.WithDefaults()
	d := &tlsDialer{cfg: cfg, dial: dial, tls: cfg.tls(t), dials: make(chan struct{}, maxDials)}
	d.tls.NextProtos = cfg.protocols()
	if d.tls.ClientSessionCache == nil {
		// Lanes resume the link's TLS session, which saves verifying a certificate for each.
		d.tls.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, dialError(addr, code.New(code.BadRequest, "%w", err))
	}
	if d.tls.ServerName == "" {
		d.tls.ServerName = host
	}
	c, err := d.openAny(ctx, addr)
	if err == nil {
		return c, nil
	}
	if errors.Is(err, errConnRefused) {
		err = code.New(code.Unavailable, "dial %s: no server is listening for TLS connections: %w", addr, err)
	}
	return nil, dialError(addr, err)
}

// tlsDialer opens the TCP connections of one session.
type tlsDialer struct {
	cfg   Config
	dial  NetDial
	tls   *tls.Config
	dials chan struct{}
}

// openAny opens a session at one of the host's addresses. A custom dialer gets the name unresolved,
// because a proxy may resolve it differently.
func (d *tlsDialer) openAny(ctx context.Context, addr string) (Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if d.dial != nil {
		return d.open(ctx, addr)
	}
	host, port, err := splitAddress(addr)
	if err != nil {
		return nil, err
	}
	d.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		var nd net.Dialer
		return nd.DialContext(ctx, "tcp", addr)
	}
	return d.cfg.dialHost(ctx, host, port, false, func(ctx context.Context, target netip.AddrPort) (Conn, error) {
		return d.open(ctx, target.String())
	})
}

func (d *tlsDialer) open(ctx context.Context, target string) (Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.HandshakeTimeout)
	defer cancel()
	var id sessionID        // one per attempt: two addresses may lead to the same server
	_, _ = rand.Read(id[:]) // never fails
	began := time.Now()
	nc, err := d.dialLink(ctx, target)
	roundTrip := time.Since(began)
	if err != nil {
		return nil, err
	}
	link, err := d.handshake(ctx, nc)
	if err != nil {
		return nil, err
	}
	if err := link.introduce(ctx, preface{kind: prefaceNew, id: id}); err != nil {
		return nil, err
	}
	pipelined := d.cfg.Pipeline && link.tls.ConnectionState().NegotiatedProtocol == alpnShared
	var limit uint64
	if !pipelined {
		if limit, err = link.readLaneLimit(ctx); err != nil {
			return nil, err
		}
	}
	c := newTLSConn(d.cfg, id, link.raw, link.tls)
	c.roundTrip, c.accepted = roundTrip, make(chan struct{})
	c.held, c.opening = map[uint64]struct{}{}, map[uint64][]message{}
	c.join = func(ctx context.Context, kind prefaceKind, number uint64) (*tlsSocket, error) {
		return d.join(ctx, target, preface{kind: kind, id: id, lane: number})
	}
	if pipelined {
		c.spawn(func() { c.listenOnceAccepted(link) })
		return c, nil
	}
	c.setLaneLimit(limit)
	c.spawn(c.listen)
	return c, nil
}

// listenOnceAccepted is listen for a session whose dial has not waited for the response to its preface.
func (c *tlsConn) listenOnceAccepted(link *tlsSocket) {
	// Not the session's context: if that ends, the close message must still be written.
	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.HandshakeTimeout)
	limit, err := link.readLaneLimit(ctx)
	cancel()
	if err != nil {
		c.finish(dialError(c.RemoteAddr().String(), err), nil)
		return
	}
	c.setLaneLimit(limit)
	c.listen()
}

// dialLink opens the first TCP connection of a session.
func (d *tlsDialer) dialLink(ctx context.Context, target string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(d.cfg.ConnectTimeout, d.cfg.HandshakeTimeout))
	defer cancel()
	return d.dial(ctx, target)
}

// join returns the socket for a lane.
func (d *tlsDialer) join(ctx context.Context, target string, p preface) (*tlsSocket, error) {
	select {
	case d.dials <- struct{}{}:
		defer func() { <-d.dials }()
	case <-ctx.Done():
		return nil, &unheardError{ctx.Err()}
	}
	s, err := d.connect(ctx, target)
	if err != nil {
		return nil, &unheardError{err}
	}
	if err := s.introduce(ctx, p); err != nil {
		return nil, err
	}
	return s, s.step(ctx, func() error {
		_, err := readAcceptance(s.tls)
		return err
	})
}

// unheardError wraps a failure after which the server certainly does not have the lane.
type unheardError struct{ error }

func (e *unheardError) Unwrap() error { return e.error }

// tlsSocket is a dialed TCP connection with its TLS state.
type tlsSocket struct {
	raw *rawConn
	tls *tls.Conn
}

// connect dials and performs the TLS handshake.
func (d *tlsDialer) connect(ctx context.Context, target string) (*tlsSocket, error) {
	nc, err := d.dial(ctx, target)
	if err != nil {
		return nil, err
	}
	return d.handshake(ctx, nc)
}

func (d *tlsDialer) handshake(ctx context.Context, nc net.Conn) (*tlsSocket, error) {
	raw := newRawConn(nc, d.cfg)
	s := &tlsSocket{raw: raw, tls: tls.Client(raw, d.tls)}
	if err := s.step(ctx, func() error { return s.tls.HandshakeContext(ctx) }); err != nil {
		return nil, err
	}
	return s, nil
}

// step runs one step of the socket's setup. If that fails or ctx ends, it closes the socket.
func (s *tlsSocket) step(ctx context.Context, run func() error) error {
	stop := context.AfterFunc(ctx, s.raw.kill)
	err := run()
	if inTime := stop(); !inTime {
		err = rewrap(err, ctx.Err())
	}
	if err != nil {
		s.raw.kill()
	}
	return err
}

// introduce sends the preface.
func (s *tlsSocket) introduce(ctx context.Context, p preface) error {
	return s.step(ctx, func() error {
		_, err := s.tls.Write(p.append(make([]byte, 0, prefaceSize)))
		return err
	})
}

// readLaneLimit reads the response to a link's preface.
func (s *tlsSocket) readLaneLimit(ctx context.Context) (limit uint64, err error) {
	err = s.step(ctx, func() error {
		response, err := readAcceptance(s.tls)
		limit = response.lane
		if err == nil && (limit == 0 || limit > maxLaneLimit) {
			return code.New(code.Protocol, "the server announced an invalid limit of %d lanes", limit)
		}
		return err
	})
	return limit, err
}

// readAcceptance reads the response to a preface, and returns a refusal as an [unheardError].
func readAcceptance(t *tls.Conn) (message, error) {
	response, err := readMessage(t)
	switch {
	case err != nil || response.kind == msgAccepted:
		return response, err
	case response.kind == msgRefused:
		e := code.New(response.code, "refused: %s", response.text)
		if e.Code == code.TooMany {
			e = e.Retry(retryTooMany)
		}
		return response, &unheardError{e}
	}
	return response, code.New(code.Protocol, "connection handshake: unexpected response of type %d", response.kind)
}

// rewrap replaces err with the context's error. If err is an unheardError, so is the result.
func rewrap(err, cause error) error {
	if _, ok := errors.AsType[*unheardError](err); ok {
		return &unheardError{cause}
	}
	return cause
}

// newRawConn wraps a TCP connection, disables Nagle's algorithm and enables TCP keepalives.
func newRawConn(nc net.Conn, cfg Config) *rawConn {
	if c, ok := nc.(*net.TCPConn); ok {
		_ = c.SetNoDelay(true) // none of these fails on an open connection
		const interval = 5 * time.Second
		// Linux ends the probes by tuneTCP's timeout. Elsewhere, their count must outlast the idle timeout.
		count := min(max(4, int(cfg.Idle/interval)), 127) // the most that Linux accepts
		_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 3 * interval, Interval: interval, Count: count})
		tuneTCP(c, max(2*cfg.WriteTimeout, cfg.Idle))
		// Otherwise an outage of half the idle timeout can be followed by as long a pause.
		limitResendPause(c, cfg.Idle/10)
	}
	r := &rawConn{Conn: nc, socket: newPlainSocket(nc), standstill: cfg.WriteTimeout}
	r.out.write = r.write
	return r
}
