// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net"

	"margay.dev/client"
	"margay.dev/internal/httpserver"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/frontend"
	"margay.dev/wire/session"
)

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
