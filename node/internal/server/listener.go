// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/internal/httpserver"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/frontend"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// NewListener creates a [Listener] for one run of a node. It does no I/O.
type NewListener func(*Node) Listener

// Listener is a source of client connections other than the node's own transports, such as the
// adapter of another protocol. To add one, implement this interface and list it in [Config.Listeners].
//
// The node calls the methods in the order below. If opening fails, it skips to Close.
type Listener interface {
	// Bind takes the listener's ports. The node's address is known, and its directory is untouched,
	// so a busy port leaves no trace.
	Bind(ctx context.Context) error
	// Configure takes the listener's share of the descriptors, and sets what it needs of the broker.
	Configure(d *descriptors.Budget, cfg *broker.Config)
	// Register adds to what a cluster's broker tells the control plane. A single node skips it.
	Register(cfg *agent.Config)
	// Open returns the connections for the broker to accept. The broker does not exist yet. The node
	// closes the result.
	Open(ctx context.Context) (session.Listener, error)
	// Serve runs until ctx ends, which is after the broker has stopped. An error stops the node.
	Serve(ctx context.Context) error
	// Describe adds to the description of a node that is ready. It runs concurrently with Serve.
	Describe(info *Info)
	// Close releases what Bind took. It is also called if Bind has failed or has not run.
	Close() error
	// Pinned returns the listener for the next run in this process, which binds the same ports. It is
	// called if a single node becomes a cluster.
	Pinned() NewListener
}

// BackendListener is a [Listener] that a frontend can use.
type BackendListener interface {
	// DescribeBackend adds the listener's address. It is called after [Listener.Bind].
	DescribeBackend(b *frontend.Backend)
}

func (n *Node) openListeners(ctx context.Context) error {
	for _, l := range n.Listeners {
		source, err := l.Open(ctx)
		if err != nil {
			return err
		}
		n.serving = append(n.serving, source)
	}
	return nil
}

// SchemasGrant returns the grant with which a broker's schema registry uses its cache.
func SchemasGrant() token.Grant {
	return token.Grant{Actions: []token.Action{token.Read, token.Write}, Resource: control.SchemasLog}
}

// openFrontend sets n.Frontend, and takes the descriptors that it needs from those for logs.
func (n *Node) openFrontend(d *descriptors.Budget) (err error) {
	n.Frontend = frontend.Frontend{Handler: httpserver.ExtendDeadlines(n.Role.API()), Close: func() {}}
	role, ok := n.Role.(FrontendRole)
	if !ok || n.Config.Frontend == nil {
		return nil
	}
	b := role.Backend()
	b.Transport = n.listenInMemory(b.Broker)
	b.API = n.Frontend.Handler
	b.Registerer = n.Registry
	b.Sockets = d.MaxHTTP()
	for _, l := range n.Listeners {
		if l, ok := l.(BackendListener); ok {
			l.DescribeBackend(&b)
		}
	}
	if n.Frontend, err = role.OpenFrontend(b); err != nil {
		return err
	}
	d.GrowHTTP(n.Frontend.Connections)
	return nil
}

// listenInMemory lets the frontend's clients skip the network. They know the broker by the seed, and
// by the address that it advertises.
func (n *Node) listenInMemory(seed string) client.Option {
	cfg := n.Config.Session
	cfg.Stats = &n.inMemory
	memory := session.ListenMemory(cfg)
	n.serving = append(n.serving, memory)
	dial := func(ctx context.Context) (session.Conn, error) {
		// The listing of connections shows host:port for each.
		return memory.DialBuffered(ctx, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	}
	return client.Internal.WithLocalBroker(dial, seed, n.Address)
}
