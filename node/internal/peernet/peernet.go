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
	"slices"
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/controlplane/identity"
	"margay.dev/node/internal/fallback"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/metrics"
	"margay.dev/node/internal/sockets"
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
	Cert      *identity.Node
	Transport Transport // Listen turns Default into QUIC if it cannot bind the TCP port
	Dialer    Dialer    // nil for the operating system's network
	Verify    *Verifier // checks a peer's key against the catalog; nil unless the node has joined

	// Listeners accept other brokers, all on the same port number. Listen sets them.
	Listeners []session.Listener

	session session.Config
	// clientRoots and the cluster's CA verify the certificates that brokers present to clients.
	clientRoots *x509.CertPool
	sockets     sockets.Pair
	memory      fallback.Memory
	peerPorts   sync.Map // each dialed broker's address for clients, to its address for peers
	dialed      sync.Map // each dialed broker's name, to its [brokerapi.Node]
	forwarding  tlsConns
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
	if p.sockets, err = Bind(ctx, cfg.Sockets, cfg.Address, p.Transport); err != nil {
		return err
	}
	if p.Transport == Default && p.sockets.TCP == nil {
		cfg.Logger.Info("the peer port is in use for TCP, so the links to other brokers use QUIC", "address", cfg.Address)
		p.Transport = QUIC
	}
	if p.sockets.TCP != nil {
		p.Listeners = append(p.Listeners, session.ListenTLS(p.sockets.TCP, p.listenerTLS(), p.session))
	}
	if p.sockets.UDP == nil {
		cfg.Logger.Warn("the peer port is in use for UDP, so only brokers that use TLS can connect", "address", cfg.Address)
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

// Close closes the listeners and their sockets.
func (p *Network) Close() (err error) {
	for _, l := range p.Listeners {
		err = errors.Join(err, sockets.IgnoreClosed(l.Close()))
	}
	return errors.Join(err, p.sockets.Close())
}

// Transport is a broker's choice for its connections to other brokers.
type Transport int

const (
	// Default is TLS where it works, and QUIC elsewhere. It never fails to bind if [QUIC] would succeed.
	Default Transport = iota
	// QUIC uses no TCP.
	QUIC
	// TLS needs the TCP port, waits longer for TLS, and warns of each connection that uses QUIC.
	TLS
)

// Bind binds the peer port. With [Default], the result lacks TCP if that port is in use.
func Bind(ctx context.Context, network sockets.Network, address string, transport Transport) (sockets.Pair, error) {
	s, err := sockets.Listen(ctx, network, address, transport != QUIC)
	switch {
	case err == nil || transport == QUIC:
		return s, err
	case transport == Default:
		return sockets.Listen(ctx, network, address, false)
	}
	// QUIC is only for the peers that lack TLS. A broker starts without it.
	s = sockets.Pair{}
	s.TCP, err = network.Listen(ctx, "tcp", address)
	return s, err
}

// SharesPort reports whether one of the other addresses has the port number of address. Port 0 is shared
// with none.
func SharesPort(address string, others []string) bool {
	port := portOf(address)
	return port != 0 && slices.ContainsFunc(others, func(other string) bool { return portOf(other) == port })
}

// portOf returns 0 for an empty or malformed address.
func portOf(address string) int {
	_, service, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(service)
	return port
}
