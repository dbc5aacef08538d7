// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"

	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/wire/session"
)

// replicate replaces the node with three brokers on the node's host and disk, so that kills and
// power cuts hit all of them at once.
func (n *Node) replicate() {
	host := NodeAddress().Addr()
	network := trio.Simulated(n.b.Network, n.b.Network.Dialer(host), host)
	for _, at := range network.Brokers {
		n.listeners = append(n.listeners, at.Client, at.Peer, at.HTTP)
	}
	n.run = trio.New(n.b.t, n.cfg, network).Run
}

// Dialer returns a dialer whose connections come from a host. Cuts, delays and rate limits apply to those
// to the native ports of brokers, over either transport.
func (n *Network) Dialer(from netip.Addr) node.Dialer { return brokerDialer{n, from} }

// brokerDialer opens a broker's connections on the simulated network.
type brokerDialer struct {
	*Network
	host netip.Addr
}

func (d brokerDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return d.dialFrom(ctx, d.host, network, address)
}

func (d brokerDialer) DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	socket := d.ClientSocket(d.host)
	conn, err := session.DialQUIC(ctx, socket, address, t, cfg)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return conn, nil // the socket ends with the network
}
