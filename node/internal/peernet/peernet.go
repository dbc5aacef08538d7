// SPDX-License-Identifier: Apache-2.0

// Package peernet accepts and dials the connections between brokers, over QUIC or TLS.
package peernet

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/controlplane/identity"
	"margay.dev/node/internal/fallback"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/metrics"
	"margay.dev/node/internal/sockets"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// Dialer opens a broker's connections to other brokers and to the control plane. Tests supply a
// simulated network.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error)
}

// Network accepts and dials the connections between brokers. Set the exported fields, then call
// [Network.Listen].
type Network struct {
	Cert   *identity.Node
	TCP    bool      // use TLS over TCP with the peers that accept it
	Dialer Dialer    // nil for the operating system's network
	Verify *Verifier // checks a peer's key against the catalog; nil unless the node has joined

	// Listeners accept other brokers, all on the same port number. Listen sets them.
	Listeners []session.Listener

	session session.Config
	// clientRoots and the cluster's CA verify the certificates that brokers present to clients.
	clientRoots *x509.CertPool
	sockets     sockets.Pair
}

// ListenConfig configures [Network.Listen].
type ListenConfig struct {
	Address      string
	Sockets      sockets.Network
	ResetKey     *[32]byte     // the client port's key for stateless resets
	OperatorCert *keypair.Pair // nil unless clients see the operator's own certificate
	Logger       *slog.Logger
	Registry     *prometheus.Registry
}

// DefaultAddress returns the address for clients with the port plus two. Port 0 stays 0.
func DefaultAddress(listen string) string {
	host, service, _ := net.SplitHostPort(listen) // it has been bound
	port, _ := strconv.Atoi(service)
	if port != 0 {
		port += 2
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Listen binds the peer port. The caller calls [Network.Close] even if it fails.
func (p *Network) Listen(ctx context.Context, cfg ListenConfig) (err error) {
	switch {
	case cfg.OperatorCert == nil:
		p.clientRoots = x509.NewCertPool()
	case cfg.OperatorCert.Roots != nil:
		p.clientRoots = cfg.OperatorCert.Roots.Clone()
	default:
		if p.clientRoots, err = x509.SystemCertPool(); err != nil {
			return err
		}
	}
	p.session = broker.PeerSession()
	p.session.Logger = cfg.Logger
	p.session.Stats = &session.Stats{}
	metrics.RegisterTransports(cfg.Registry, map[string]*session.Stats{"peer": p.session.Stats})
	if p.sockets, err = Bind(ctx, cfg.Sockets, cfg.Address, p.TCP); err != nil {
		return err
	}
	if p.sockets.TCP != nil {
		p.Listeners = append(p.Listeners, session.ListenTLS(p.sockets.TCP, p.listenerTLS(), p.session))
	}
	if p.sockets.UDP == nil {
		cfg.Logger.Warn("the peer port is in use for UDP, so only brokers with cluster.peer_transport tls can connect", "address", cfg.Address)
		return nil
	}
	// With a shared key, the client port would reveal the reset tokens of peer connections.
	overQUIC := p.session
	overQUIC.ResetKey = new(sha256.Sum256(append([]byte(broker.PeerALPN), cfg.ResetKey[:]...)))
	quic, err := session.ListenQUIC(p.sockets.UDP, p.listenerTLS(), overQUIC)
	if err == nil {
		p.Listeners = append(p.Listeners, quic)
	}
	return err
}

// listenerTLS returns the configuration for accepting other brokers. A joined node builds it again for
// each handshake, because a rotation changes its CAs.
func (p *Network) listenerTLS() *tls.Config {
	c := p.Verify.AddTo(p.Cert.PeerTLS())
	if p.Verify == nil {
		return c
	}
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		current := p.Verify.AddTo(p.Cert.PeerTLS())
		current.NextProtos = []string{p.session.ALPN}
		return current, nil
	}
	return c
}

// Bind binds the peer port. A broker that prefers TCP also accepts QUIC, for the peers that do
// not. It starts without that if it must, as earlier releases did.
func Bind(ctx context.Context, network sockets.Network, address string, tcp bool) (sockets.Pair, error) {
	s, err := sockets.Listen(ctx, network, address, tcp)
	if err != nil && tcp {
		s = sockets.Pair{}
		s.TCP, err = network.Listen(ctx, "tcp", address)
	}
	return s, err
}

// DialPeer verifies the broker's name, not its host, so one broker cannot stand in for another.
func (p *Network) DialPeer(ctx context.Context, to control.Node) (session.Conn, error) {
	return p.dial(ctx, to.PeerAddress, p.Verify.AddTo(p.Cert.ClientTLS(to.ID)), p.session)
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
	return p.dial(ctx, address, &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots}, cfg)
}

func (p *Network) dial(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	overQUIC := func(ctx context.Context) (session.Conn, error) {
		if p.Dialer != nil {
			return p.Dialer.DialQUIC(ctx, address, t, cfg)
		}
		return session.DialQUIC(ctx, nil, address, t, cfg)
	}
	if !p.TCP {
		return overQUIC(ctx)
	}
	var dialTCP session.NetDial
	if p.Dialer != nil {
		dialTCP = func(ctx context.Context, address string) (net.Conn, error) {
			return p.Dialer.DialContext(ctx, "tcp", address)
		}
	}
	overTCP := func(ctx context.Context) (session.Conn, error) { return session.DialTLS(ctx, dialTCP, address, t, cfg) }
	return fallback.Dial(ctx, overTCP, overQUIC, func(cause error) {
		p.session.Logger.Warn("a link to another broker uses QUIC: set cluster.peer_transport tls there too, and open its port for TCP",
			"address", address, "cause", cause)
	})
}

// Close closes the listeners and their sockets.
func (p *Network) Close() (err error) {
	for _, l := range p.Listeners {
		err = errors.Join(err, sockets.IgnoreClosed(l.Close()))
	}
	return errors.Join(err, p.sockets.Close())
}
