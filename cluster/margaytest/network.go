// SPDX-License-Identifier: Apache-2.0

package margaytest

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/session"
)

// latency is the delay of the simulated network in each direction. It is not zero, because a loop of
// requests would then stop virtual time.
const latency = 500 * time.Microsecond

// inVirtualTime reports whether the caller runs in a bubble of testing/synctest. That package has no
// function for this. Only there does [time.Now] lack a monotonic reading, which Round(0) strips.
func inVirtualTime() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // Equal would ignore the reading
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// simulateNetwork gives the node a network of its own. A real socket would stop virtual time.
func (n *Node) simulateNetwork() {
	refuseParallel(n.t)
	n.t.Cleanup(emptyPools)
	n.network = bubble.NewNetwork(n.t, rand.New(rand.NewPCG(1, 1))) // without faults, the seed has no effect
	n.network.SetWeather(bubble.Weather{Delay: latency, TCPDelay: latency})
	n.cfg.Sockets = n.network
}

// refuseParallel ends a parallel test, which would share pools with another bubble; see [emptyPools].
func refuseParallel(t testing.TB) {
	t.Helper()
	defer func() {
		if recover() != nil {
			t.Fatal("start node in virtual time: neither the test nor its parent may call t.Parallel")
		}
	}()
	t.Setenv("MARGAY_TEST_VIRTUAL", "1") // the only method that detects a parallel test, by a panic
}

// emptyPools empties every [sync.Pool], which takes two collections. Pooled zstd coders hold channels,
// and the process crashes if a later test uses a channel of this bubble.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

func (n *Node) trioNetwork() trio.Network {
	if n.network == nil {
		return trio.Loopback(n.t)
	}
	return trio.Simulated(n.network, n.Network(), loopback())
}

// Network opens sockets on a node's network, whether that is real or simulated. Give DialContext to
// HTTP and Kafka clients, and use Listen for a test's own servers and proxies.
type Network struct {
	node.Sockets
	node.Dialer
}

// Network returns the node's network.
func (n *Node) Network() Network {
	if n.network == nil {
		return Network{&net.ListenConfig{}, &systemDialer{}}
	}
	return Network{n.network, n.network.Dialer(loopback())}
}

// ClientOptions returns the options with which [client.Connect] reaches the node's network. They hold
// no credential. Outside virtual time there are none.
func (n *Node) ClientOptions() []client.Option {
	if n.network == nil {
		return nil
	}
	return []client.Option{
		client.WithPacketConn(func(context.Context, string) (net.PacketConn, error) {
			return n.network.ClientSocket(loopback()), nil
		}),
		client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			return n.network.Dial(ctx, "tcp", address)
		}),
		client.WithHTTPConn(n.network.Dial),
	}
}

// systemDialer dials on the operating system's network.
type systemDialer struct{ net.Dialer }

func (*systemDialer) DialQUIC(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	return session.DialQUIC(ctx, nil, address, t, cfg)
}
