// SPDX-License-Identifier: Apache-2.0

// Package margaytest runs a Margay node inside a test, on a temporary directory and free loopback
// ports. The node stops when the test ends.
//
//	n := margaytest.Start(t)
//	c := n.Connect()
//
// [Node.AwaitIdle] waits until a group's workers have finished their jobs.
//
// Inside [testing/synctest.Test], the node runs in virtual time, so the machine's speed does not matter.
// Waiting still costs CPU time, because the node's timers run: about 1 s for a simulated day. To keep
// that low, the node has [node.Config.NoHistory], unless an option clears it. Each such node
// has its own network in memory, which only [Node.Connect], [Node.Admin], [Node.Control],
// [Node.ClientOptions] and [Node.Network] reach. The test may not be parallel: the process shares its zstd
// coders, which cannot pass between bubbles.
//
// Two environment variables run the same tests in other configurations. MARGAY_TEST_TRANSPORT=tls
// selects TLS over TCP instead of QUIC. MARGAY_TEST_BROKERS=3 replaces each node with three brokers
// that stop and start together, so that logs are replicated. [Node.Address] and [Node.HTTP] then
// refer to the leader of the first log's first shard, and [Node.Dir] to the first broker.
//
// A [Tap] stops an application at a chosen operation. To kill or partition individual brokers, use
// [margay.dev/cluster].
package margaytest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// patience is how long a node may take to start or stop before its test fails.
const patience = 30 * time.Second

// Node is a broker and a control plane in the test's process.
type Node struct {
	t      testing.TB
	cfg    node.Config
	info   node.Info
	cancel context.CancelFunc
	done   chan error
	trio   *trio.Trio // nil for a single node

	network *bubble.Network // nil on the operating system's network
}

// Option changes how a node is started.
type Option func(*node.Config)

// With returns an option that edits the node's configuration before it starts.
func With(f func(*node.Config)) Option { return f }

// Start starts a node and returns when it is ready. Warnings and errors go to the test's log.
func Start(t testing.TB, opts ...Option) *Node {
	t.Helper()
	n := &Node{t: t, cfg: node.Config{
		Dir: t.TempDir(), Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Version: "test", Grace: time.Second,
		Logger:    slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn})),
		NoHistory: inVirtualTime(), // its samples would take most of a simulated day's CPU time
	}}
	for _, o := range opts {
		o(&n.cfg)
	}
	if n.cfg.Sockets == nil && inVirtualTime() {
		n.simulateNetwork()
	}
	if trio.Enabled() {
		n.trio = trio.New(t, n.cfg, n.trioNetwork())
	}
	n.start()
	t.Cleanup(n.Stop)
	return n
}

// StartWithManifest is like [Start], and then applies a file for `margay apply`, with its groups and schedules.
func StartWithManifest(t testing.TB, path string, opts ...Option) *Node {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("read the manifest: %v", err)
	}
	n := Start(t, opts...)
	if _, err := n.control(patience).Tenancy().ApplyFile(t.Context(), file, control.ApplyOptions{}); err != nil {
		t.Fatalf("apply %s: %v", path, err)
	}
	return n
}

type testLog struct{ t testing.TB }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimRight(string(p), "\n"))
	return len(p), nil
}

func (n *Node) start() {
	n.t.Helper()
	restart := n.info.Listen != ""
	deadline := time.Now().Add(patience)
	for {
		err := n.tryStart()
		if err == nil {
			return
		}
		// While the node was stopped, the system may have lent its port to an outgoing connection.
		if !restart || !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			n.t.Fatalf("start node: %v", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// tryStart returns the error of a node that ends before it is ready.
func (n *Node) tryStart() error {
	n.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready := make(chan node.Info, 1)
	n.cancel, n.done = cancel, make(chan error, 1)
	cfg := n.cfg
	cfg.Ready = func(i node.Info) {
		if n.cfg.Ready != nil {
			n.cfg.Ready(i)
		}
		ready <- i
	}
	run := node.Run
	if n.trio != nil {
		run = n.trio.Run
	}
	go func() { n.done <- run(ctx, cfg) }()
	select {
	case n.info = <-ready:
		// A restart reuses the addresses.
		n.cfg.Listen, n.cfg.HTTP = n.info.Listen, strings.TrimPrefix(strings.TrimPrefix(n.info.HTTP, "http://"), "https://")
		if err := control.SaveContext(n.ContextFile(), &n.info.Context); err != nil {
			n.t.Fatalf("save context: %v", err)
		}
	case err := <-n.done:
		cancel()
		n.cancel = nil
		return cmp.Or(err, errors.New("it has stopped"))
	case <-time.After(patience):
		cancel()
		n.t.Fatalf("the node was not ready within %v", patience)
	}
	return nil
}

// Stop shuts the node down gracefully and waits for it. It does nothing if the node is stopped.
func (n *Node) Stop() {
	if n.cancel == nil {
		return
	}
	n.t.Helper()
	n.cancel()
	n.cancel = nil
	select {
	case err := <-n.done:
		if err != nil {
			n.t.Errorf("stop node: %v", err)
		}
	case <-time.After(patience):
		n.t.Errorf("the node did not stop within %v", patience)
	}
}

// Restart stops the node and starts it again on its directory and addresses.
func (n *Node) Restart() {
	n.t.Helper()
	n.Stop()
	n.start()
}

// StartAgain starts a node that was stopped, on its directory and addresses.
func (n *Node) StartAgain() {
	n.t.Helper()
	if n.cancel == nil {
		n.start()
	}
}

// Address returns the broker's host:port.
func (n *Node) Address() string {
	if n.trio != nil {
		return n.trio.Leader(n.t).Client
	}
	return n.info.Address
}

// URL returns the address for [client.Connect], with the scheme that MARGAY_TEST_TRANSPORT selects.
func (n *Node) URL() string { return sessiontest.URL(n.Address()) }

// HTTP returns the base URL of the REST API, probes and metrics.
func (n *Node) HTTP() string {
	if n.trio != nil {
		return "http://" + n.trio.Leader(n.t).HTTP
	}
	return n.info.HTTP
}

// Context returns the node's addresses, CA and administrator API key.
func (n *Node) Context() control.Context { return n.info.Context }

// SchemaRegistry returns the base URL of the schema registry, if [node.Config.SchemaRegistry] is set.
func (n *Node) SchemaRegistry() string { return n.info.SchemaRegistry }

// ContextFile returns the path of a file that holds [Node.Context].
func (n *Node) ContextFile() string { return n.cfg.Dir + string(os.PathSeparator) + "context.yaml" }

// Dir returns the data directory.
func (n *Node) Dir() string { return n.cfg.Dir }

// Token returns a token with the given grants that expires after life. Use it with
// [client.WithToken] to test an application's permissions.
func (n *Node) Token(tenant string, life time.Duration, grants ...token.Grant) string {
	n.t.Helper()
	tok, err := n.info.Issue("test", tenant, grants, life)
	if err != nil {
		n.t.Fatalf("issue token: %v", err)
	}
	return tok
}

// Connect returns a client with all permissions. It is closed when the test ends.
func (n *Node) Connect(opts ...client.Option) *client.Client {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	own := append(n.ClientOptions(), client.WithContext(n.info.Context))
	c, err := client.Connect(ctx, sessiontest.URL(n.info.Address), append(own, opts...)...)
	if err != nil {
		n.t.Fatalf("connect: %v", err)
	}
	n.t.Cleanup(c.Close)
	return c
}

// Control returns a client of the REST API with all permissions. It is closed when the test ends.
func (n *Node) Control() *control.Client {
	n.t.Helper()
	return n.control(control.DefaultTimeout)
}

func (n *Node) control(timeout time.Duration) *control.Client {
	n.t.Helper()
	cfg := n.info.Context.Client()
	cfg.Dial, cfg.Timeout = n.Network().DialContext, timeout
	c, err := control.NewClient(cfg)
	if err != nil {
		n.t.Fatalf("create control client: %v", err)
	}
	n.t.Cleanup(c.Close)
	return c
}

// Admin returns an admin client with all permissions. It is closed when the test ends.
func (n *Node) Admin() *admin.Client {
	n.t.Helper()
	cc := n.info.Context
	c, err := admin.New(admin.Config{HTTP: cc.ControlPlanes(), APIKey: cc.APIKey, CA: []byte(cc.CA), Dial: n.Network().DialContext})
	if err != nil {
		n.t.Fatalf("create admin client: %v", err)
	}
	n.t.Cleanup(c.Close)
	return c
}
