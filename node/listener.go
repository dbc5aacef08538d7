// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/tls"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/node/internal/agent"
	"margay.dev/wire/session"
)

// listener is a source of client connections other than the node's own transports, such as the
// adapter of another protocol. To add one, implement this interface and list it in [newListeners].
//
// The node calls the methods in the order below. If opening fails, it skips to close.
type listener interface {
	// bind takes the listener's ports. The node's address is known, and its directory is untouched,
	// so a busy port leaves no trace.
	bind(ctx context.Context) error
	// configure takes the listener's share of the descriptors, and sets what it needs of the broker.
	configure(d *descriptors, cfg *broker.Config)
	// register adds to what a cluster's broker tells the control plane. A single node skips it.
	register(cfg *agent.Config)
	// open returns the connections for the broker to accept. The broker does not exist yet. The node
	// closes the result.
	open(ctx context.Context, h Host) (session.Listener, error)
	// serve runs until ctx ends, which is after the broker has stopped. An error stops the node.
	serve(ctx context.Context) error
	// describe adds to the description of a node that is ready. It runs concurrently with serve.
	describe(info *Info)
	// close releases what bind took. It is also called if bind has failed or has not run.
	close() error
	// pin makes the next run in this process bind the same ports. It is called if a single node
	// becomes a cluster.
	pin(next *Config)
}

// newListeners returns the listeners that the node's configuration asks for.
func newListeners(n *node) []listener {
	var all []listener
	for _, open := range n.cfg.Listeners {
		all = append(all, listenerFunc(open))
	}
	if n.cfg.Kafka != nil {
		all = append(all, &kafkaListener{node: n, cfg: n.cfg.Kafka})
	}
	return all
}

// Host describes a node to the functions in [Config.Listeners].
type Host struct {
	Address    string // advertised to clients
	Sockets    Sockets
	TLS        *tls.Config // presents the certificate that clients see, and follows its reloads
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

func (n *node) openListeners(ctx context.Context) error {
	for _, l := range n.listeners {
		source, err := l.open(ctx, Host{
			Address: n.address, Sockets: n.cfg.Sockets, TLS: n.serverTLS(), Logger: n.cfg.Logger, Registerer: n.registry,
		})
		if err != nil {
			return err
		}
		n.serving = append(n.serving, source)
	}
	return nil
}

// listenerFunc is an entry of [Config.Listeners], which needs only to be opened.
type listenerFunc func(context.Context, Host) (session.Listener, error)

func (f listenerFunc) open(ctx context.Context, h Host) (session.Listener, error) { return f(ctx, h) }

func (listenerFunc) bind(context.Context) error             { return nil }
func (listenerFunc) configure(*descriptors, *broker.Config) {}
func (listenerFunc) register(*agent.Config)                 {}
func (listenerFunc) serve(context.Context) error            { return nil }
func (listenerFunc) describe(*Info)                         {}
func (listenerFunc) close() error                           { return nil }
func (listenerFunc) pin(*Config)                            {}
