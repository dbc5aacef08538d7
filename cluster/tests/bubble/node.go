// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// Where the node is.
const (
	address    = "10.0.0.2:7420"
	webAddress = "127.0.0.1:7421"
)

// patience is how long, in virtual time, a node may take to start or stop.
const patience = 5 * time.Minute

// NodeAddress is where the node listens.
func NodeAddress() netip.AddrPort { return netip.MustParseAddrPort(address) }

// Node is a broker and its control plane. The methods of its life belong to one goroutine.
type Node struct {
	b      *Bubble
	cfg    node.Config
	scheme string
	seed   string // the address that new clients dial, if not the default
	info   node.Info
	disk   *memfs.FS
	faults *faultfs.FS
	cancel context.CancelFunc
	done   chan error

	run       func(context.Context, node.Config) error
	listeners []string
}

// Start starts a node on an empty disk, and stops it when the test ends. The catalog is stored on
// the real file system, which does not crash.
func (b *Bubble) Start(with ...func(*node.Config)) *Node {
	b.t.Helper()
	n := &Node{b: b, scheme: "margay://", disk: memfs.New(b.Rand("disk")), cfg: node.Config{
		Dir: b.t.TempDir(), Listen: address, HTTP: webAddress, Version: "test", Grace: 100 * time.Millisecond,
		Sockets: b.Network, Logger: slog.New(slog.NewTextHandler(testLog{b.t}, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}}
	for _, f := range with {
		f(&n.cfg)
	}
	n.run, n.listeners = node.Run, []string{webAddress, address}
	if trio.Enabled() {
		n.replicate()
	}
	n.Boot()
	b.t.Cleanup(n.Stop)
	return n
}

type testLog struct{ t testing.TB }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimRight(string(p), "\n"))
	return len(p), nil
}

// Boot starts the node on its existing disk.
func (n *Node) Boot() {
	n.b.t.Helper()
	n.faults = faultfs.Wrap(n.disk)
	ctx, cancel := context.WithCancel(context.Background())
	ready := make(chan node.Info, 1)
	n.cancel, n.done = cancel, make(chan error, 1)
	cfg := n.cfg
	cfg.FS = n.faults
	cfg.Ready = func(i node.Info) { ready <- i }
	done := n.done
	go func() { done <- n.run(ctx, cfg) }()
	select {
	case n.info = <-ready:
		if err := control.SaveContext(n.cfg.Dir+"/context.yaml", &n.info.Context); err != nil {
			n.b.t.Fatalf("save context: %v", err)
		}
	case err := <-done:
		cancel()
		n.cancel = nil
		n.b.t.Fatalf("start node: %v", err)
	case <-time.After(patience):
		cancel()
		n.b.t.Fatalf("the node was not ready within %v", patience)
	}
}

// Stop stops the node in order. Stopping twice is stopping once.
func (n *Node) Stop() {
	n.b.t.Helper()
	if err := n.end(); err != nil {
		n.b.t.Errorf("stop node: %v", err)
	}
}

func (n *Node) end() error {
	if n.cancel == nil {
		return nil
	}
	n.cancel()
	n.cancel = nil
	select {
	case err := <-n.done:
		return err
	case <-time.After(patience):
		return errors.New("it did not stop")
	}
}

// OverTLS makes later clients connect over TLS on TCP. The network's faults hit those of
// [Node.ConnectFrom], and spare those of [Node.Connect].
func (n *Node) OverTLS() { n.scheme = "margay+tls://" }

var errDead = errors.New("the process is dead")

// Kill kills the node's process. It sends nothing more, and its writes stay in the page cache for
// the next process.
func (n *Node) Kill() {
	end := n.silence() // a dead process does not close its connections
	revive := n.b.Network.killDialer(n.host())
	defer revive()
	// A flush may still succeed, because the kernel writes back dirty pages at any time.
	n.faults.Add(&faultfs.Rule{
		Ops: []faultfs.Op{faultfs.Create, faultfs.Remove, faultfs.Rename, faultfs.MkdirAll, faultfs.WriteAt, faultfs.Truncate, faultfs.Preallocate},
		Err: errDead,
	})
	end()
	n.hangUp()
	_ = n.end()
	n.disk.DropLocks()
}

// PowerCut kills the node and simulates a power cut on its disk. rng selects which unflushed bytes
// survive; if it is nil, none do.
func (n *Node) PowerCut(rng *rand.Rand) {
	end := n.silence() // first, so that every acknowledgement refers to data that is flushed by now
	revive := n.b.Network.killDialer(n.host())
	defer revive()
	n.hangUp()
	left := n.disk.Crash(rng)
	end()
	n.faults.Clear() // unblock any goroutine that still uses the old disk
	_ = n.end()
	n.disk = left
}

// hangUp ends the connections over TCP, which the node notices.
func (n *Node) hangUp() {
	for _, at := range n.listeners {
		n.b.Network.killListener(at)
	}
}

// silence is [Network.Silence] for every listener of the node.
func (n *Node) silence() (end func()) {
	var ends []func()
	for _, at := range n.listeners {
		ends = append(ends, n.b.Network.Silence(netip.MustParseAddrPort(at)))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// Disk returns the node's disk. Faults injected into it last until the node restarts.
func (n *Node) Disk() *memfs.FS { return n.disk }

// Dir returns the node's data directory on [Node.Disk].
func (n *Node) Dir() string { return n.cfg.Dir }

// Faults puts rules on the disk.
func (n *Node) Faults() *faultfs.FS { return n.faults }

// API is a client of the control plane.
func (n *Node) API() *control.Client {
	n.b.t.Helper()
	cfg := n.info.Context.Client()
	cfg.Dial = n.b.Network.Dial
	c, err := control.NewClient(cfg)
	if err != nil {
		n.b.t.Fatal(err)
	}
	n.b.t.Cleanup(c.Close)
	return c
}

// Create creates a stream.
func (n *Node) Create(spec control.StreamSpec) {
	n.b.t.Helper()
	if _, err := n.API().CreateStream(n.b.t.Context(), control.DefaultTenant, control.DefaultNamespace, spec); err != nil {
		n.b.t.Fatalf("create stream: %v", err)
	}
}

// Connect connects a client on a new host, and closes it when the test ends. It gets tokens from
// the control plane, valid for 15 minutes each.
func (n *Node) Connect(opts ...client.Option) *client.Client {
	n.b.t.Helper()
	direct := client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
		return n.b.Network.Dial(ctx, "tcp", address)
	})
	return n.ConnectFrom(n.b.Network.NewHost(), append([]client.Option{direct}, opts...)...)
}

// ConnectFrom connects a client on a host, of which a test can cut the path for either transport.
func (n *Node) ConnectFrom(at netip.Addr, opts ...client.Option) *client.Client {
	n.b.t.Helper()
	ctx, cancel := context.WithTimeout(n.b.t.Context(), patience)
	defer cancel()
	c, err := n.dial(ctx, at, opts...)
	if err != nil {
		n.b.t.Fatalf("connect: %v", err)
	}
	n.b.t.Cleanup(c.Close)
	return c
}

func (n *Node) dial(ctx context.Context, at netip.Addr, opts ...client.Option) (*client.Client, error) {
	api := n.API()
	sockets := func(context.Context, string) (net.PacketConn, error) { return n.b.Network.ClientSocket(at), nil }
	streams := func(ctx context.Context, address string) (net.Conn, error) {
		return n.b.Network.dialFrom(ctx, at, "tcp", address)
	}
	tokens := func(ctx context.Context) (string, time.Time, error) {
		t, err := api.Exchange(ctx)
		return t.Token, t.ExpiresAt, err
	}
	own := []client.Option{
		client.WithCA([]byte(n.info.Context.CA)), client.WithTokenSource(tokens), client.WithPacketConn(sockets),
		client.WithTCPConn(streams),
		client.Internal.WithRand(n.b.Rand(fmt.Sprint("client", n.b.clients.Add(1)))), // two that drew alike would be one producer
	}
	return client.Internal.Connect(ctx, n.scheme+cmp.Or(n.seed, address), append(own, opts...)...)
}

// Context returns the node's addresses and credentials.
func (n *Node) Context() control.Context { return n.info.Context }

// Dial opens a QUIC connection to a broker, for tests that send their own frames. The connection is
// not authenticated, and is closed when the test ends.
func (n *Node) Dial(address string, cfg session.Config) session.Conn {
	t, network := n.b.t, n.b.Network
	t.Helper()
	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: NodeAddress().Addr().String()}
	trust.RootCAs.AppendCertsFromPEM([]byte(n.info.Context.CA))
	conn, err := session.DialQUIC(t.Context(), network.ClientSocket(network.NewHost()), address, trust, cfg)
	if err != nil {
		t.Fatalf("dial %s: %v", address, err)
	}
	t.Cleanup(func() { _ = conn.Close(0, "") })
	return conn
}
