// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strconv"

	"margay.dev/broker"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// Dialer opens a broker's connections to other brokers and to the control plane. Tests supply a
// simulated network.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error)
}

// peerNetwork accepts and dials the connections between brokers.
type peerNetwork struct {
	cert   *identity.Node
	tcp    bool
	dialer Dialer    // nil for the operating system's
	verify *verifier // nil unless the node has joined

	session     session.Config
	clientRoots *x509.CertPool // with the cluster's CA, verifies the certificates that brokers present to clients
	socket      io.Closer
	listener    session.Listener
}

func defaultPeerAddress(listen string) string {
	host, service, _ := net.SplitHostPort(listen) // it has been bound
	port, _ := strconv.Atoi(service)
	if port != 0 {
		port += 2
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

func (p *peerNetwork) listen(ctx context.Context, n *node, address string, resetKey *[32]byte) (err error) {
	switch {
	case n.own == nil:
		p.clientRoots = x509.NewCertPool()
	case n.own.roots != nil:
		p.clientRoots = n.own.roots.Clone()
	default:
		if p.clientRoots, err = x509.SystemCertPool(); err != nil {
			return err
		}
	}
	p.session = broker.PeerSession()
	p.session.Logger, p.session.Stats = n.cfg.Logger, &session.Stats{}
	registerTransport(n.registry, map[string]*session.Stats{"peer": p.session.Stats})
	if p.tcp {
		socket, err := n.cfg.Sockets.Listen(ctx, "tcp", address)
		if err == nil {
			p.socket, p.listener = socket, session.ListenTLS(socket, p.listenerTLS(), p.session)
		}
		return err
	}
	socket, err := n.cfg.Sockets.ListenPacket(ctx, "udp", address)
	if err != nil {
		return err
	}
	// With a shared key, the client port would reveal the reset tokens of peer connections.
	cfg := p.session
	cfg.ResetKey = new(sha256.Sum256(append([]byte(broker.PeerALPN), resetKey[:]...)))
	p.socket = socket
	p.listener, err = session.ListenQUIC(socket, p.listenerTLS(), cfg)
	return err
}

// dialPeer verifies the broker's name, not its host, so one broker cannot stand in for another.
func (p *peerNetwork) dialPeer(ctx context.Context, to control.Node) (session.Conn, error) {
	return p.dial(ctx, to.PeerAddress, p.verify.addTo(p.cert.ClientTLS(to.ID)), p.session)
}

func (p *peerNetwork) dialClient(ctx context.Context, address string) (session.Conn, error) {
	cfg := session.Config{
		KeepAlive: p.session.KeepAlive, Idle: p.session.Idle, HandshakeTimeout: p.session.HandshakeTimeout,
		Logger: p.session.Logger, Stats: p.session.Stats,
	}
	roots := p.clientRoots.Clone()
	roots.AppendCertsFromPEM(p.cert.CA()) // a rotation changes it
	return p.dial(ctx, address, &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots}, cfg)
}

func (p *peerNetwork) dial(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	switch {
	case p.tcp && p.dialer != nil:
		return session.DialTLS(ctx, func(ctx context.Context, address string) (net.Conn, error) {
			return p.dialer.DialContext(ctx, "tcp", address)
		}, address, t, cfg)
	case p.tcp:
		return session.DialTLS(ctx, nil, address, t, cfg)
	case p.dialer != nil:
		return p.dialer.DialQUIC(ctx, address, t, cfg)
	}
	return session.DialQUIC(ctx, nil, address, t, cfg)
}

func (p *peerNetwork) close() (err error) {
	if p.listener != nil {
		err = closed(p.listener.Close())
	}
	if p.socket != nil {
		err = errors.Join(err, closed(p.socket.Close()))
	}
	return err
}
