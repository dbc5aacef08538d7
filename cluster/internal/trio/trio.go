// SPDX-License-Identifier: Apache-2.0

// Package trio runs three brokers and a control plane inside a test, in place of one node. It lets
// the scenario suites run unchanged on replicated logs when MARGAY_TEST_BROKERS is 3.
package trio

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/controlplane"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/ports"
	"margay.dev/node"
	"margay.dev/node/dataplane"
	"margay.dev/wire/control"
)

const variable = "MARGAY_TEST_BROKERS"

// Enabled reports whether scenarios run on three brokers.
func Enabled() bool {
	switch n := os.Getenv(variable); n {
	case "", "1":
		return false
	case "3":
		return true
	default:
		panic(variable + " is " + n + ": want 1 or 3")
	}
}

// PeerTransport returns the value of cluster.peer_transport that MARGAY_TEST_PEERS selects: quic, tls,
// or "" for the default. Any other value causes a panic.
func PeerTransport() string {
	transport := os.Getenv("MARGAY_TEST_PEERS")
	if transport != "" && transport != "quic" && transport != "tls" {
		panic("MARGAY_TEST_PEERS is " + transport + ": want quic or tls")
	}
	return transport
}

// Skip skips a scenario that does not apply to three brokers.
func Skip(t testing.TB, reason string) {
	t.Helper()
	if Enabled() {
		t.Skip("single node only: " + reason)
	}
}

// Network says where the servers listen and how they connect.
type Network struct {
	ControlPlane string
	Brokers      []Addresses // usually three
	Sockets      node.Sockets
	Dialer       node.Dialer          // nil for the operating system's
	Boot         func() time.Duration // nil for the operating system's
}

// Addresses are the listeners of one broker.
type Addresses struct{ Client, Peer, HTTP string }

// Loopback returns a network of free loopback ports.
func Loopback(t testing.TB) Network {
	t.Helper()
	free, err := ports.Free(10)
	must(t, err)
	n := Network{ControlPlane: ports.Address(free[9]), Brokers: make([]Addresses, 3), Sockets: &net.ListenConfig{}}
	for i := range n.Brokers {
		n.Brokers[i] = Addresses{ports.Address(free[i]), ports.Address(free[3+i]), ports.Address(free[6+i])}
	}
	return n
}

// Simulated returns a network in virtual time. The brokers are on one host, ten ports apart, and the
// first has the default ports.
func Simulated(sockets node.Sockets, dialer node.Dialer, host netip.Addr) Network {
	booted := time.Now().Add(-time.Hour)
	n := Network{
		ControlPlane: "127.0.0.1:7400", Brokers: make([]Addresses, 3), Sockets: sockets, Dialer: dialer,
		Boot: func() time.Duration { return time.Since(booted) },
	}
	for i := range n.Brokers {
		port := 7420 + 10*i
		n.Brokers[i] = Addresses{
			Client: fmt.Sprint(host, ":", port), HTTP: fmt.Sprint("127.0.0.1:", port+1), Peer: fmt.Sprint(host, ":", port+2),
		}
	}
	return n
}

// Trio is a running control plane and the state of its brokers.
type Trio struct {
	network Network
	certs   string
	dirs    []string
	info    node.Info
	control *control.Client
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func name(i int) string { return fmt.Sprint("b", i+1) }

// New starts a control plane that runs until the test ends. The first broker will use cfg.Dir. The
// edits apply to the control plane.
func New(t testing.TB, cfg node.Config, network Network, edits ...func(*controlplane.InstanceConfig)) *Trio {
	t.Helper()
	c := &Trio{network: network, certs: t.TempDir(), dirs: []string{cfg.Dir}}
	for range network.Brokers[1:] {
		c.dirs = append(c.dirs, t.TempDir())
	}
	_, err := identity.CreateCA(c.certs, "")
	must(t, errors.Join(err, identity.IssueNode(c.certs, "cp1")))
	cert, err := identity.LoadNode(c.certs, "cp1")
	must(t, err)
	cc := control.Context{
		Name: "local", HTTP: "https://" + network.ControlPlane, CA: string(cert.CA()),
		Tenant: control.DefaultTenant, Namespace: control.DefaultNamespace,
	}
	cc.APIKey, err = identity.AdminKey(c.certs)
	must(t, err)
	for i, b := range network.Brokers {
		host, _, err := net.SplitHostPort(b.Client)
		must(t, errors.Join(err, identity.IssueNode(c.certs, name(i), host)))
		cc.Addresses = append(cc.Addresses, b.Client)
	}
	c.info = node.Info{Address: cc.Addresses[0], TCP: true, HTTP: cc.HTTP, Context: cc}
	c.startControlPlane(t, cfg, edits)
	access := cc.Client()
	if network.Dialer != nil {
		access.Dial = network.Dialer.DialContext
	}
	c.control, err = control.NewClient(access)
	must(t, err)
	t.Cleanup(c.control.Close)
	return c
}

func (c *Trio) startControlPlane(t testing.TB, cfg node.Config, edits []func(*controlplane.InstanceConfig)) {
	t.Helper()
	listener, err := c.network.Sockets.Listen(t.Context(), "tcp", c.network.ControlPlane)
	must(t, err)
	ready := make(chan controlplane.InstanceInfo, 1)
	brokers := &dataplane.Dialer{CA: []byte(c.info.Context.CA)}
	if c.network.Dialer != nil {
		brokers.Dial = c.network.Dialer.DialContext
	}
	instance := controlplane.InstanceConfig{
		Name: "cp1", Certs: c.certs, Listener: listener, Dir: t.TempDir(), Logger: cfg.Logger, Wall: cfg.Wall,
		Ready:     func(info controlplane.InstanceInfo) { ready <- info },
		DataPlane: brokers,
		NoHistory: cfg.NoHistory,
	}
	for _, edit := range edits {
		edit(&instance)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context())) // outlives the brokers
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return controlplane.Run(ctx, instance) })
	t.Cleanup(func() {
		cancel()
		must(t, g.Wait())
	})
	select {
	case info := <-ready:
		c.info.Issue = info.Issue
	case <-ctx.Done():
		t.Fatal("the control plane did not start")
	}
}

// Config returns cfg completed for broker i, for a test that runs the brokers separately.
func (c *Trio) Config(i int, cfg node.Config) node.Config {
	at := c.network.Brokers[i]
	own := cfg
	own.Dir, own.Listen, own.HTTP, own.Logger = c.dirs[i], at.Client, at.HTTP, cfg.Logger.With("broker", name(i))
	if own.Steady == nil {
		own.Steady = cfg.Wall // tests move Wall to let time pass
	}
	own.Cluster = &node.Cluster{
		Name: name(i), ControlPlanes: []string{c.info.HTTP}, Certs: c.certs, PeerListen: at.Peer,
		PeerTLS: PeerTransport() == "tls", PeerQUIC: PeerTransport() == "quic",
		Dialer: c.network.Dialer, Boot: c.network.Boot,
	}
	return own
}

// Info returns what clients need to reach the cluster.
func (c *Trio) Info() node.Info { return c.info }

// Run is [node.Run] for three brokers with the same settings. It calls cfg.Ready when every shard
// is served.
func (c *Trio) Run(ctx context.Context, cfg node.Config) error {
	g, ctx := errgroup.WithContext(ctx)
	ready := make(chan struct{}, len(c.dirs))
	for i := range c.network.Brokers {
		own := c.Config(i, cfg)
		own.Ready = func(node.Info) { ready <- struct{}{} }
		g.Go(func() error { return node.Run(ctx, own) })
	}
	for ctx.Err() == nil {
		if len(ready) == cap(ready) && c.serving(ctx) {
			cfg.Ready(c.info)
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	return g.Wait()
}

func (c *Trio) serving(ctx context.Context) bool {
	shards, err := c.shards(ctx)
	for _, s := range shards {
		if s.State != control.ShardOnline && s.State != control.ShardUnderReplicated {
			return false
		}
	}
	return err == nil
}

// shards lists the shards of the default namespace.
func (c *Trio) shards(ctx context.Context) (all []control.ShardDocument, err error) {
	for _, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
		logs, err := c.control.Logs(preset).List(ctx, control.DefaultTenant, control.DefaultNamespace, "", 0)
		if err != nil {
			return nil, err
		}
		for _, log := range logs.Items {
			shards, err := c.control.Shards(ctx, log.Tenant, log.Namespace, log.Name)
			if err != nil {
				return nil, err
			}
			all = append(all, shards...)
		}
	}
	return all, nil
}

// Leader returns the broker that leads the first shard of the first log, or else the first broker.
// Scenarios that send raw frames or read metrics address that one.
func (c *Trio) Leader(t testing.TB) Addresses {
	t.Helper()
	shards, err := c.shards(t.Context())
	must(t, err)
	for i, at := range c.network.Brokers {
		if len(shards) > 0 && shards[0].Leader == name(i) {
			return at
		}
	}
	return c.network.Brokers[0]
}
