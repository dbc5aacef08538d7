// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"strconv"

	"margay.dev/broker"
	"margay.dev/controlplane/identity"
	"margay.dev/node/internal/fallback"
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
	tcp    bool      // TLS over TCP is used with the peers that accept it
	dialer Dialer    // nil for the operating system's
	verify *verifier // nil unless the node has joined

	session     session.Config
	clientRoots *x509.CertPool // with the cluster's CA, verifies the certificates that brokers present to clients
	sockets     clientSockets
	listeners   []session.Listener // on the same port number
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
	if p.sockets, err = listenForPeers(ctx, n.cfg.Sockets, address, p.tcp); err != nil {
		return err
	}
	if p.sockets.tcp != nil {
		p.listeners = append(p.listeners, session.ListenTLS(p.sockets.tcp, p.listenerTLS(), p.session))
	}
	if p.sockets.udp == nil {
		n.cfg.Logger.Warn("the peer port is in use for UDP, so only brokers with cluster.peer_transport tls can connect", "address", address)
		return nil
	}
	// With a shared key, the client port would reveal the reset tokens of peer connections.
	cfg := p.session
	cfg.ResetKey = new(sha256.Sum256(append([]byte(broker.PeerALPN), resetKey[:]...)))
	quic, err := session.ListenQUIC(p.sockets.udp, p.listenerTLS(), cfg)
	if err == nil {
		p.listeners = append(p.listeners, quic)
	}
	return err
}

// listenForPeers binds the peer port. A broker that prefers TCP also accepts QUIC, for the peers that do
// not. It starts without that if it must, as earlier releases did.
func listenForPeers(ctx context.Context, sockets Sockets, address string, tcp bool) (clientSockets, error) {
	s, err := listenForClients(ctx, sockets, address, tcp)
	if err != nil && tcp {
		s = clientSockets{}
		s.tcp, err = sockets.Listen(ctx, "tcp", address)
	}
	return s, err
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
	overQUIC := func(ctx context.Context) (session.Conn, error) {
		if p.dialer != nil {
			return p.dialer.DialQUIC(ctx, address, t, cfg)
		}
		return session.DialQUIC(ctx, nil, address, t, cfg)
	}
	if !p.tcp {
		return overQUIC(ctx)
	}
	var dialTCP session.NetDial
	if p.dialer != nil {
		dialTCP = func(ctx context.Context, address string) (net.Conn, error) {
			return p.dialer.DialContext(ctx, "tcp", address)
		}
	}
	overTCP := func(ctx context.Context) (session.Conn, error) { return session.DialTLS(ctx, dialTCP, address, t, cfg) }
	return fallback.Dial(ctx, overTCP, overQUIC, func(cause error) {
		p.session.Logger.Warn("a link to another broker uses QUIC: set cluster.peer_transport tls there too, and open its port for TCP",
			"address", address, "cause", cause)
	})
}

func (p *peerNetwork) close() (err error) {
	for _, l := range p.listeners {
		err = errors.Join(err, closed(l.Close()))
	}
	return errors.Join(err, p.sockets.close())
}
