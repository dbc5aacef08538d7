// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/tls"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/server"
	"margay.dev/wire/session"
)

// Host describes a node to the functions in [Config.Listeners].
type Host struct {
	Address    string // the host:port that is advertised to clients
	Sockets    Sockets
	TLS        *tls.Config // presents the certificate that clients see, and follows its reloads
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// funcListener is an entry of [Config.Listeners], which needs only to be opened.
type funcListener struct {
	node *server.Node
	open func(context.Context, Host) (session.Listener, error)
}

func newFuncListener(open func(context.Context, Host) (session.Listener, error)) server.NewListener {
	return func(n *server.Node) server.Listener { return funcListener{node: n, open: open} }
}

func (f funcListener) Open(ctx context.Context) (session.Listener, error) {
	n := f.node
	return f.open(ctx, Host{
		Address:    n.Address,
		Sockets:    n.Config.Sockets,
		TLS:        n.ServerTLS(),
		Logger:     n.Config.Logger,
		Registerer: n.Registry,
	})
}

func (f funcListener) Pinned() server.NewListener { return newFuncListener(f.open) }

func (funcListener) Bind(context.Context) error                    { return nil }
func (funcListener) Configure(*descriptors.Budget, *broker.Config) {}
func (funcListener) Register(*agent.Config)                        {}
func (funcListener) Serve(context.Context) error                   { return nil }
func (funcListener) Describe(*server.Info)                         {}
func (funcListener) Close() error                                  { return nil }
