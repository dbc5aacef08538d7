// SPDX-License-Identifier: Apache-2.0

package session

import (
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

// DialTLS connects to addr ("host:port") with TLS over TCP, using one TCP connection per lane. If
// dial is nil, it uses the system's dialer and staggers the host's addresses as [DialQUIC] does.
// If DialTLS returns an error, no request was sent.
func DialTLS(ctx context.Context, dial NetDial, addr string, t *tls.Config, cfg Config) (Conn, error) {
	cfg = cfg.WithDefaults()
	d := &tlsDialer{cfg: cfg, dial: dial, tls: cfg.tls(t), dials: make(chan struct{}, maxDials)}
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
	return dialHost(ctx, host, port, false, func(ctx context.Context, target netip.AddrPort) (Conn, error) {
		return d.open(ctx, target.String())
	})
}

func (d *tlsDialer) open(ctx context.Context, target string) (Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.HandshakeTimeout)
	defer cancel()
	var id sessionID        // one per attempt: two addresses may lead to the same server
	_, _ = rand.Read(id[:]) // never fails
	raw, t, response, err := d.connect(ctx, target, preface{kind: prefaceNew, id: id})
	if err != nil {
		return nil, err
	}
	if response.lane == 0 || response.lane > maxLaneLimit {
		raw.kill()
		return nil, code.New(code.Protocol, "the server announced an invalid limit of %d lanes", response.lane)
	}
	c := newTLSConn(d.cfg, id, raw, t)
	c.permits = make(chan struct{}, response.lane)
	c.join = func(ctx context.Context, number uint64) (*rawConn, *tls.Conn, error) {
		select {
		case d.dials <- struct{}{}:
			defer func() { <-d.dials }()
		case <-ctx.Done():
			return nil, nil, &unheardError{ctx.Err()}
		}
		raw, t, _, err := d.connect(ctx, target, preface{kind: prefaceJoin, id: id, lane: number})
		return raw, t, err
	}
	c.spawn(c.listen)
	return c, nil
}

// unheardError wraps a failure after which the server certainly does not have the lane.
type unheardError struct{ error }

func (e *unheardError) Unwrap() error { return e.error }

// connect dials, performs the TLS handshake, sends the preface and waits for the response.
func (d *tlsDialer) connect(ctx context.Context, target string, p preface) (_ *rawConn, _ *tls.Conn, response message, err error) {
	nc, err := d.dial(ctx, target)
	if err != nil {
		return nil, nil, response, &unheardError{err}
	}
	raw := newRawConn(nc, d.cfg)
	stop := context.AfterFunc(ctx, raw.kill)
	defer func() {
		if !stop() && err == nil {
			err = ctx.Err()
		}
		if err != nil {
			raw.kill()
			if ctx.Err() != nil {
				err = rewrap(err, ctx.Err())
			}
		}
	}()
	t := tls.Client(raw, d.tls)
	if err := t.HandshakeContext(ctx); err != nil {
		return nil, nil, response, &unheardError{err}
	}
	if _, err := t.Write(p.append(make([]byte, 0, prefaceSize))); err != nil {
		return nil, nil, response, err
	}
	if response, err = readMessage(t); err != nil {
		return nil, nil, response, err
	}
	switch response.kind {
	case msgAccepted:
		return raw, t, response, nil
	case msgRefused:
		e := code.New(response.code, "refused: %s", response.text)
		if e.Code == code.TooMany {
			e = e.Retry(retryTooMany)
		}
		return nil, nil, response, &unheardError{e}
	default:
	}
	return nil, nil, response, code.New(code.Protocol, "connection handshake: unexpected response of type %d", response.kind)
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
		_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 4})
		tuneTCP(c, max(2*cfg.WriteTimeout, cfg.Idle))
	}
	r := &rawConn{Conn: nc, standstill: cfg.WriteTimeout}
	r.out.write = r.write
	return r
}
