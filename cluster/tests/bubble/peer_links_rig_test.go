// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/internal/netem"
	"margay.dev/node"
	"margay.dev/wire/session"
)

// linkedBrokers is a cluster whose peer connections pass through emulated links.
type linkedBrokers struct {
	*brokers
	paths map[cut]*netem.Path
	dials atomic.Int64 // number of peer connections
	// The QUIC packets that have entered a link, and those that have left it.
	packetsIn, packetsOut atomic.Int64
	// socketLife, if it is positive, is the age at which a TCP connection's data stops arriving.
	socketLife atomic.Int64

	mu sync.Mutex
	// lastSocket stops the data of the latest TCP connection between two hosts, which is a data lane's.
	lastSocket map[cut]*atomic.Bool
}

// onPeerLinks runs a scenario over each peer transport, with the given link between all brokers.
func onPeerLinks(t *testing.T, link netem.Link, scenario func(t *testing.T, x *linkedBrokers)) {
	t.Helper()
	for _, transport := range []string{"quic", "tls"} {
		t.Run(transport, func(t *testing.T) { onPeerLinksOver(t, transport, link, scenario) })
	}
}

// onPeerLinksOver runs a scenario over one peer transport. It applies the edits at each start of a broker.
func onPeerLinksOver(t *testing.T, transport string, link netem.Link, scenario func(t *testing.T, x *linkedBrokers), edits ...func(*node.Config)) {
	t.Helper()
	Run(t, 1, func(t *testing.T, b *Bubble) {
		ctx, cancel := context.WithCancel(context.Background())
		t.Cleanup(cancel) // after the brokers have stopped
		x := &linkedBrokers{paths: map[cut]*netem.Path{}, lastSocket: map[cut]*atomic.Bool{}}
		for i := range byte(9) {
			path := netem.NewPath(uint64(i))
			must(0, path.Set(link))(t)
			x.paths[cut{netip.AddrFrom4([4]byte{10, 0, 0, 2 + i/3}), netip.AddrFrom4([4]byte{10, 0, 0, 2 + i%3})}] = path
		}
		x.brokers = startBrokers(t, b, func(cfg *node.Config) {
			direct := brokerDialer{b.Network, netip.MustParseAddrPort(cfg.Listen).Addr()}
			cfg.Cluster.Dialer = linkedDialer{direct, x, ctx}
			cfg.Cluster.PeerQUIC = transport == "quic"
			for _, edit := range edits {
				edit(cfg)
			}
		})
		x.OverTLS() // for the clients, because it is cheaper to simulate
		scenario(t, x)
	})
}

// setLinks changes the links of one broker, or all links if n is nil.
func (x *linkedBrokers) setLinks(n *Node, link netem.Link) {
	for ends, path := range x.paths {
		if n == nil || ends.from == n.host() || ends.to == n.host() {
			must(0, path.Set(link))(x.t)
		}
	}
}

// countDrops returns a function that returns the number of QUIC packets dropped since, give or take those in flight.
func (x *linkedBrokers) countDrops() func() int64 {
	missing := func() int64 { return x.packetsIn.Load() - x.packetsOut.Load() }
	before := missing()
	return func() int64 {
		x.t.Logf("%d packets dropped", missing()-before)
		return missing() - before
	}
}

// dropDataLanes loses all further data on the TCP connections that now carry a broker's batches.
func (x *linkedBrokers) dropDataLanes(n *Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for ends, dropped := range x.lastSocket {
		if ends.from == n.host() {
			dropped.Store(true)
		}
	}
}

// leakyWriter discards its data while lost returns true.
type leakyWriter struct {
	io.Writer
	lost func() bool
}

func (w leakyWriter) Write(p []byte) (int, error) {
	if w.lost() {
		return len(p), nil
	}
	return w.Writer.Write(p)
}

// linkedDialer relays a broker's connections to peer ports.
type linkedDialer struct {
	brokerDialer
	cluster *linkedBrokers
	life    context.Context
}

// pathsTo returns nil unless address is a peer port.
func (d linkedDialer) pathsTo(address string) (out, back *netem.Path) {
	if !strings.HasSuffix(address, ":7422") {
		return nil, nil
	}
	d.cluster.dials.Add(1)
	to := netip.MustParseAddrPort(address).Addr()
	return d.cluster.paths[cut{d.host, to}], d.cluster.paths[cut{to, d.host}]
}

func (d linkedDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	far, err := d.brokerDialer.DialContext(ctx, network, address)
	out, back := d.pathsTo(address)
	if err != nil || out == nil {
		return far, err
	}
	conn, near := net.Pipe()
	opened, dropped := time.Now(), new(atomic.Bool)
	d.cluster.mu.Lock()
	d.cluster.lastSocket[cut{d.host, netip.MustParseAddrPort(address).Addr()}] = dropped
	d.cluster.mu.Unlock()
	lost := func() bool {
		life := time.Duration(d.cluster.socketLife.Load())
		return dropped.Load() || (life > 0 && time.Since(opened) > life)
	}
	relay := func(path *netem.Path, dst, src net.Conn) {
		_ = path.UnclampedStream(d.life, leakyWriter{dst, lost}, src)
		_, _ = dst.Close(), src.Close()
	}
	d.running.Go(func() { relay(out, far, near) })
	d.running.Go(func() { relay(back, near, far) })
	return conn, nil
}

func (d linkedDialer) DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	out, back := d.pathsTo(address)
	if out == nil {
		return d.brokerDialer.DialQUIC(ctx, address, t, cfg)
	}
	own, near, far := d.ClientSocket(d.host), d.ClientSocket(d.host), d.ClientSocket(d.host) // they end with the network
	relay := func(path *netem.Path, dst, src net.PacketConn, to net.Addr) {
		buf := make([]byte, 2048)
		_, _ = path.Packets(d.life, netem.UDPHeaders, func() ([]byte, error) {
			n, _, err := src.ReadFrom(buf)
			d.cluster.packetsIn.Add(1)
			return slices.Clone(buf[:n]), err
		}, func(p []byte) error {
			d.cluster.packetsOut.Add(1)
			_, err := dst.WriteTo(p, to)
			return err
		})
	}
	d.running.Go(func() { relay(out, far, near, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(address))) })
	d.running.Go(func() { relay(back, near, far, own.LocalAddr()) })
	return session.DialQUIC(ctx, own, near.LocalAddr().String(), t, cfg)
}
