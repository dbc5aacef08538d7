// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"margay.dev/cluster/internal/trio"
	"margay.dev/wire/session"
)

// replicate replaces the node with three brokers on the node's host and disk, so that kills and
// power cuts hit all of them at once.
func (n *Node) replicate() {
	began := time.Now().Add(-time.Hour)
	network := trio.Network{
		ControlPlane: "127.0.0.1:7400", Sockets: n.b.Network, Dialer: brokerDialer{n.b.Network, NodeAddress().Addr()},
		Boot: func() time.Duration { return time.Since(began) },
	}
	for i := range network.Brokers {
		host, port := NodeAddress().Addr(), int(NodeAddress().Port())+10*i
		at := trio.Addresses{
			Client: fmt.Sprint(host, ":", port), HTTP: fmt.Sprint("127.0.0.1:", port+1), Peer: fmt.Sprint(host, ":", port+2),
		}
		network.Brokers[i] = at
		n.listeners = append(n.listeners, at.Client, at.Peer, at.HTTP)
	}
	n.run = trio.New(n.b.t, n.cfg, network).Run
}

// brokerDialer opens a broker's connections on the simulated network.
type brokerDialer struct {
	*Network
	host netip.Addr
}

func (d brokerDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return d.Dial(ctx, network, address)
}

func (d brokerDialer) DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	socket := d.ClientSocket(d.host)
	conn, err := session.DialQUIC(ctx, socket, address, t, cfg)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return conn, nil // the socket ends with the network
}
