// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/client"
	"margay.dev/wire/httpserver"
	"margay.dev/wire/session"
)

// Frontend adds routes to a single node's HTTP port. See [Config.Frontend].
type Frontend struct {
	// Handler serves everything but probes, metrics and profiles.
	Handler http.Handler
	// Connections is the number of HTTP connections to admit, up to [Backend.Sockets].
	Connections int
	// Close is called when the node begins to stop, while the broker still serves.
	Close func()
}

// Backend describes a single node to its [Frontend].
type Backend struct {
	API          http.Handler // the control plane's routes
	Broker, HTTP string       // the broker's address and the base URL, as reachable from this process
	CA           []byte       // PEM; empty if the system's roots apply
	ServerName   string       // a name in the node's certificate; empty if each host that is dialed must match
	// Transport makes a client reach the node's broker in memory.
	Transport client.Option
	// Sockets is the most HTTP connections that the descriptor limit allows. The frontend may open
	// half as many sockets of its own.
	Sockets    int
	Registerer prometheus.Registerer
}

// localURL returns the base URL of the node's HTTP port, as reachable from this process.
func (n *node) localURL() string {
	scheme, _, _ := strings.Cut(n.url(), "://")
	return scheme + "://" + advertised("", n.tcp.Addr().String(), "127.0.0.1")
}

func (s *standalone) backend() Backend {
	n := s.node
	return Backend{
		CA: []byte(s.context.CA), ServerName: hostOf(n.address),
		Broker: advertised("", n.clients.address(), s.wildcardHost()), HTTP: n.localURL(),
	}
}

// openFrontend sets n.front, and takes the descriptors that it needs from those for logs.
func (n *node) openFrontend(d *descriptors) (err error) {
	n.front = Frontend{Handler: httpserver.ExtendDeadlines(n.role.api()), Close: func() {}}
	host, ok := n.role.(interface{ backend() Backend })
	if !ok || n.cfg.Frontend == nil {
		return nil
	}
	b := host.backend()
	b.Transport = n.listenInMemory(b.Broker)
	b.API, b.Registerer, b.Sockets = n.front.Handler, n.registry, max(d.http, d.limit/8)
	if d.limit == 0 {
		b.Sockets = 1 << 24
	}
	if j, ok := n.role.(*joined); ok && len(b.CA) > 0 {
		n.front, err = j.gateway.open(b, n.cfg.Frontend, j.authorities)
	} else {
		n.front, err = n.cfg.Frontend(b)
	}
	if err != nil {
		return err
	}
	connections := max(d.http, min(n.front.Connections, b.Sockets))
	if d.limit > 0 {
		d.logs = max(8, d.logs-(connections-d.http)-connections/2)
	}
	d.http = connections
	return nil
}

// listenInMemory lets the frontend's clients skip the network. They know the broker by the seed, and
// by the address that it advertises.
func (n *node) listenInMemory(seed string) client.Option {
	cfg := n.cfg.Session
	cfg.Stats = &n.inMemory
	memory := session.ListenMemory(cfg)
	n.serving = append(n.serving, memory)
	dial := func(ctx context.Context) (session.Conn, error) {
		// The listing of connections shows host:port for each.
		return memory.DialBuffered(ctx, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	}
	return client.WithLocalBroker(dial, seed, n.address)
}

// keepKeyPaths sends requests for cache keys past mux, which would redirect those that contain "//"
// or "/../" to other keys.
func (n *node) keepKeyPaths(mux http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, rest, _ := strings.Cut(r.URL.Path, "/caches/"); strings.Contains(rest, "/keys/") {
			n.front.Handler.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}
