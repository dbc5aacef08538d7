// SPDX-License-Identifier: Apache-2.0

package peernet

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"

	"margay.dev/internal/brokerapi"
	"margay.dev/node/internal/fallback"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// DialPeer verifies the broker's name, not its host, so one broker cannot stand in for another.
func (p *Network) DialPeer(ctx context.Context, to brokerapi.Node) (session.Conn, error) {
	t := p.Verify.AddTo(p.Cert.ClientTLS(to.ID))
	if p.Transport == QUIC {
		return p.dialQUIC(ctx, to.PeerAddress, t, p.session)
	}
	p.peerPorts.Store(to.Address, to.PeerAddress)
	p.dialed.Store(to.ID, to)
	r, changed, err := p.dial(ctx, to.PeerAddress, p.memory.Order(to.PeerAddress), t, p.session)
	switch {
	case !changed || p.Transport == TLS: // dial has warned
	case errors.Is(r.Cause, fallback.ErrStalled):
		p.session.Logger.Info("the link to another broker uses QUIC, because TLS over TCP has stalled", "peer", to.ID, "address", to.PeerAddress)
	case r.Cause != nil:
		p.session.Logger.Info("the link to another broker uses QUIC, because TLS over TCP does not connect",
			"peer", to.ID, "address", to.PeerAddress, "cause", r.Cause)
	default:
		p.session.Logger.Info("the link to another broker now uses TLS", "peer", to.ID, "address", to.PeerAddress)
	}
	return r.Conn, err
}

// DialClient connects to another broker's port for clients.
func (p *Network) DialClient(ctx context.Context, address string) (session.Conn, error) {
	cfg := session.Config{
		KeepAlive:        p.session.KeepAlive,
		Idle:             p.session.Idle,
		HandshakeTimeout: p.session.HandshakeTimeout,
		Logger:           p.session.Logger,
		Stats:            p.session.Stats,
	}
	roots := p.clientRoots.Clone()
	roots.AppendCertsFromPEM(p.Cert.CA()) // a rotation changes it
	t := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots}
	if p.Transport == QUIC {
		return p.dialQUIC(ctx, address, t, cfg)
	}
	order := p.memory.Order(address)
	// The link has already tried that broker. A request that is forwarded to a new leader must not wait
	// for the same firewall again.
	stored, _ := p.peerPorts.Load(address)
	peerPort, _ := stored.(string)
	switch {
	case p.memory.HasStalled(peerPort):
		order = fallback.AvoidTLS
	case p.memory.UsesQUIC(peerPort):
		order = fallback.QUICFirst
	}
	r, _, err := p.dial(ctx, address, order, t, cfg)
	if err != nil || r.Cause != nil {
		return r.Conn, err
	}
	if order == fallback.AvoidTLS { // QUIC does not connect, so later dials must not wait for it
		p.memory.ForgetStall(peerPort)
	}
	p.forwarding.add(address, r.Conn)
	return r.Conn, nil
}

// dial connects over either transport, and reports whether that differs from the address's previous one.
func (p *Network) dial(ctx context.Context, address string, order fallback.Order, t *tls.Config, cfg session.Config) (r fallback.Result, changed bool, err error) {
	if p.Transport == TLS && order != fallback.AvoidTLS {
		order = fallback.TLSFirst
	}
	r, err = fallback.Dial(ctx, order, fallback.Transports{
		TLS: func(ctx context.Context, accepted func()) (session.Conn, error) {
			return p.dialTLS(ctx, address, t, cfg, accepted)
		},
		QUIC: func(ctx context.Context) (session.Conn, error) { return p.dialQUIC(ctx, address, t, cfg) },
	})
	if err != nil {
		return r, false, err
	}
	if r.Cause != nil && p.Transport == TLS && order != fallback.AvoidTLS { // a stall has its own warning
		p.session.Logger.Warn("a link to another broker uses QUIC: set cluster.peer_transport tls there too, and open its port for TCP",
			"address", address, "cause", r.Cause)
	}
	return r, p.memory.Note(address, order, r), nil
}

func (p *Network) dialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	if p.Dialer != nil {
		return p.Dialer.DialQUIC(ctx, address, t, cfg)
	}
	return session.DialQUIC(ctx, nil, address, t, cfg)
}

// dialTLS calls accepted for each TCP connection that it has opened.
func (p *Network) dialTLS(ctx context.Context, address string, t *tls.Config, cfg session.Config, accepted func()) (session.Conn, error) {
	if p.Dialer != nil {
		return session.DialTLS(ctx, func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := p.Dialer.DialContext(ctx, "tcp", address)
			if err == nil {
				accepted()
			}
			return conn, err
		}, address, t, cfg)
	}
	// A dial function would lose the session's handling of host names. Package net calls this hook
	// without any HTTP.
	trace := &httptrace.ClientTrace{ConnectDone: func(network, _ string, err error) {
		if err == nil && strings.HasPrefix(network, "tcp") {
			accepted()
		}
	}}
	return session.DialTLS(httptrace.WithClientTrace(ctx, trace), nil, address, t, cfg)
}

// AvoidTLS makes later dials of a broker prefer QUIC, because a link over TLS has stalled. It also ends the
// TLS connections to that broker's client port. They take the same path, and have no check of their own.
func (p *Network) AvoidTLS(node string) {
	stored, known := p.dialed.Load(node)
	if !known {
		return
	}
	to := stored.(brokerapi.Node)
	p.memory.NoteStall(to.PeerAddress)
	for _, conn := range p.forwarding.take(to.Address) {
		session.Abandon(conn, code.Unavailable, "the link between the brokers stalls over TCP") // its owner closes it
	}
}

// tlsConns holds the results of [Network.DialClient] that use TLS. The zero value is ready, and is safe for
// concurrent use.
type tlsConns struct {
	mu        sync.Mutex
	byAddress map[string][]session.Conn
}

// add also forgets the address's connections that have ended.
func (c *tlsConns) add(address string, conn session.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byAddress == nil {
		c.byAddress = map[string][]session.Conn{}
	}
	open := slices.DeleteFunc(c.byAddress[address], func(conn session.Conn) bool { return conn.Err() != nil })
	c.byAddress[address] = append(open, conn)
}

// take removes and returns the connections to an address.
func (c *tlsConns) take(address string) []session.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	conns := c.byAddress[address]
	delete(c.byAddress, address)
	return conns
}
