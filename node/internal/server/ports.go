// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"margay.dev/broker"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/metrics"
	"margay.dev/node/internal/sockets"
	"margay.dev/wire/session"
)

// bind takes the ports for clients, HTTP and the further listeners.
func (n *Node) bind(ctx context.Context, wildcardHost string) (err error) {
	if n.clients, err = sockets.Listen(ctx, n.Config.Sockets, n.Config.Listen, !n.Config.NoTCP); err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	if n.http, err = n.Config.Sockets.Listen(ctx, "tcp", n.Config.HTTP); err != nil {
		return fmt.Errorf("listen for HTTP: %w", err)
	}
	n.Address = hostport.Advertised(n.Config.Advertise, n.BoundAddress(), wildcardHost)
	for _, l := range n.Listeners {
		if err := l.Bind(ctx); err != nil {
			return err
		}
	}
	return nil
}

// TryPorts binds the ports that a node with cfg needs, calls check while it holds them, and releases
// them. It does not touch the data directory.
func TryPorts(ctx context.Context, cfg Config, check func() error) error {
	trial, err := New(cfg)
	if err != nil {
		return err
	}
	err = trial.bind(ctx, "127.0.0.1")
	if err == nil {
		err = check()
	}
	return errors.Join(err, trial.closePorts())
}

// PinPorts makes the next run in this process listen where clients found this one.
func (n *Node) PinPorts(next *Config) {
	next.Listen = hostport.WithPort(n.Config.Listen, n.BoundAddress())
	next.HTTP = hostport.WithPort(n.Config.HTTP, n.http.Addr().String())
	next.Listeners = nil
	for _, l := range n.Listeners {
		next.Listeners = append(next.Listeners, l.Pinned())
	}
}

// listen serves both transports with one certificate. Each counts on its own.
func (n *Node) listen(cfg session.Config) error {
	counted := map[string]*session.Stats{"quic": {}, "tls": {}, "memory": &n.inMemory}
	cfg.Stats = counted["quic"]
	quic, err := session.ListenQUIC(n.clients.UDP, n.ServerTLS(), cfg)
	if err != nil {
		return err
	}
	n.serving = append(n.serving, quic)
	if n.clients.TCP != nil {
		cfg.Stats = counted["tls"]
		n.serving = append(n.serving, session.ListenTLS(n.clients.TCP, n.ServerTLS(), cfg))
	}
	metrics.RegisterTransports(n.Registry, counted)
	return nil
}

// transportConnections returns how many connections the transport accepts. That is more than the broker
// serves, so that clients beyond its limit get an error. Further handshakes are refused, which costs a
// packet each.
func transportConnections(limit int) int {
	if limit <= 0 {
		limit = broker.DefaultConnections
	}
	return limit + max(32, limit/16)
}

// waitingHandshakes returns how many handshakes may wait at a listener. They get a sixteenth of the
// memory limit, which is 0 if there is none.
func waitingHandshakes(cfg session.Config, memoryLimit int64) int {
	const each, least = 32 << 10, 128
	wanted := cfg.WithDefaults().MaxWaiting
	if memoryLimit <= 0 {
		return wanted
	}
	return min(wanted, max(least, int(memoryLimit/16/each)))
}

// outOfSockets reports whether the TLS listener refuses new clients because of limits.tls_sockets.
func (n *Node) outOfSockets() bool {
	for _, l := range n.serving {
		if overTLS, ok := l.(interface{ OutOfSockets() bool }); ok {
			return overTLS.OutOfSockets()
		}
	}
	return false
}

// BoundAddress returns the host:port that is bound for native clients.
func (n *Node) BoundAddress() string { return n.clients.Address() }

// addresses returns the URLs at which clients connect, the preferred one first.
func (n *Node) addresses() []string {
	at := []string{"margay://" + n.Address}
	if n.clients.TCP != nil {
		at = append(at, "margay+tls://"+n.Address)
	}
	return at
}

// PlainHTTP reports whether the HTTP port also serves without TLS, which is so only on a loopback address.
func (n *Node) PlainHTTP() bool {
	a, ok := n.http.Addr().(*net.TCPAddr)
	return ok && a.IP.IsLoopback()
}

// URL returns the base URL of the node's HTTP port, as advertised.
func (n *Node) URL() string {
	if n.PlainHTTP() {
		return "http://" + n.http.Addr().String()
	}
	host := hostport.Host(n.Address)
	if n.Config.Advertise == "" && !hostport.IsWildcard(n.Config.HTTP) {
		host = "" // the listener's own
	}
	return "https://" + hostport.Advertised(host, n.http.Addr().String(), "")
}

// ContextURL returns the URL that a context lists for one of the node's loopback ports. It has TLS, so that
// clients verify the node before they send a key. An operator's certificate need not cover loopback, so with
// one the URL stays plain.
func (n *Node) ContextURL(address string) string {
	if n.OperatorCert != nil {
		return "http://" + address
	}
	return "https://" + address
}

// LocalURL returns the base URL of the node's HTTP port, as reachable from this process.
func (n *Node) LocalURL() string {
	scheme, _, _ := strings.Cut(n.URL(), "://")
	return scheme + "://" + hostport.Advertised("", n.http.Addr().String(), "127.0.0.1")
}

// closePorts closes the listeners and the sockets, also after a bind that failed.
func (n *Node) closePorts() error {
	var errs []error
	for _, l := range n.serving {
		errs = append(errs, sockets.IgnoreClosed(l.Close()))
	}
	errs = append(errs, n.clients.Close())
	for _, l := range n.Listeners {
		errs = append(errs, l.Close())
	}
	if n.http != nil {
		errs = append(errs, sockets.IgnoreClosed(n.http.Close()))
	}
	return errors.Join(errs...)
}
