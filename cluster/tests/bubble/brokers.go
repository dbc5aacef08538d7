// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"margay.dev/cluster/internal/trio"
	"margay.dev/controlplane"
	"margay.dev/node"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/session"
)

// StartBrokers starts a control plane, and the brokers b1, b2 and b3 on separate hosts and disks. It applies
// the edits at each start of a broker. entry is only for connecting to the cluster.
func (b *Bubble) StartBrokers(edits ...func(*node.Config)) (entry *Node, brokers map[string]*Node) {
	return b.startCluster(3, func(*controlplane.InstanceConfig) {}, edits...)
}

// startCluster is [Bubble.StartBrokers] for up to nine brokers. It applies tune to the control plane.
func (b *Bubble) startCluster(size int, tune func(*controlplane.InstanceConfig), edits ...func(*node.Config)) (entry *Node, brokers map[string]*Node) {
	t := b.t
	b.Network.SetWeather(Weather{Delay: time.Millisecond})
	began := time.Now().Add(-time.Hour)
	network := trio.Network{
		ControlPlane: "127.0.0.1:7400", Sockets: b.Network, Dialer: brokerDialer{Network: b.Network},
		Brokers: make([]trio.Addresses, size), Boot: func() time.Duration { return time.Since(began) },
	}
	for i := range network.Brokers {
		host := fmt.Sprint("10.0.0.", i+2)
		network.Brokers[i] = trio.Addresses{Client: host + ":7420", Peer: host + ":7422", HTTP: fmt.Sprint("127.0.0.1:", 7431+i)}
	}
	cfg := node.Config{
		Dir: t.TempDir(), Version: "test", Sockets: b.Network,
		Logger: slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	cluster := trio.New(t, cfg, network, tune)
	brokers = map[string]*Node{}
	run := func(ctx context.Context, cfg node.Config) error {
		for _, edit := range edits {
			edit(&cfg)
		}
		return node.Run(ctx, cfg)
	}
	for i, at := range network.Brokers {
		n := &Node{b: b, cfg: cluster.Config(i, cfg), disk: memfs.New(b.Rand("disk")), run: run, listeners: []string{at.Client, at.Peer, at.HTTP}}
		n.cfg.Cluster.Dialer, n.cfg.Cluster.PeerQUIC = brokerDialer{b.Network, n.host()}, b.peersOverQUIC()
		n.Boot()
		t.Cleanup(n.Stop)
		brokers[n.cfg.Cluster.Name] = n
	}
	seeds := make([]string, len(network.Brokers))
	for i, at := range network.Brokers {
		seeds[i] = at.Client
	}
	return &Node{b: b, scheme: "margay://", seed: strings.Join(seeds, ","), info: cluster.Info()}, brokers
}

// peersOverQUIC reports whether the brokers use QUIC among themselves. They do for even seeds, so that a test
// with several seeds covers both transports.
func (b *Bubble) peersOverQUIC() bool { return b.Seed%2 == 0 || trio.PeerTransport() == "quic" }

func (n *Node) host() netip.Addr { return netip.MustParseAddrPort(n.cfg.Listen).Addr() }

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
