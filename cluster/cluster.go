// SPDX-License-Identifier: Apache-2.0

// Package cluster starts a Margay cluster of real processes for a test and injects faults into it.
//
//	func TestMain(m *testing.M) { cluster.Main(m) }
//
//	func TestFailover(t *testing.T) {
//		c := cluster.Start(t, cluster.Config{})
//		c.Create(control.PresetStream, control.LogSpec{Name: "orders"})
//		orders := c.Connect().Publisher("orders")
//		c.Kill(c.Leader("orders", 0))
//		if _, err := orders.Publish(t.Context(), client.Record{Value: []byte("x")}); err != nil {
//			t.Fatal(err)
//		}
//	}
//
// Processes are named b1, b2, ... for brokers, cp1, cp2, ... for control planes, and postgres. For a
// single node inside the test's process, use [margay.dev/cluster/margaytest]. Outside tests, use
// [margay.dev/cluster/local].
package cluster

import (
	"errors"
	"os"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/pgserver"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// Config describes a cluster. The zero value is three brokers and one control plane with the
// embedded store, in a temporary directory. If Binary is empty, [process.Binary] builds it.
type Config = local.Config

// Main runs a package's tests, checks for leaked goroutines and removes the binary that [Start]
// built. Call it from TestMain.
func Main(m *testing.M) { process.Main(m) }

// Cluster is a cluster that ends with its test. Its own methods fail the test on an error, so call
// them from the test's goroutine. The embedded cluster has variants that return errors.
type Cluster struct {
	*local.Cluster
	t testing.TB
}

// Start starts a cluster and returns when it is ready. If MARGAY_TEST_TRANSPORT is tls, clients use
// TLS over TCP. MARGAY_TEST_PEERS sets cluster.peer_transport. If the cluster needs a throwaway Postgres and none is installed, Start
// skips the test, or fails it under CI=true.
//
// The test fails if a process crashes or reports a data race. A failed test prints the logs.
func Start(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	if cfg.Binary == "" {
		cfg.Binary = process.Binary(t)
	}
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	if peers := trio.PeerTransport(); peers != "" {
		cfg.Settings = append([]string{"cluster.peer_transport=" + peers}, cfg.Settings...)
	}
	running, err := local.Up(await.Within(t), cfg)
	if errors.Is(err, pgserver.ErrNotInstalled) && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	c := &Cluster{Cluster: running, t: t}
	c.must(err)
	t.Cleanup(c.end)
	return c
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *Cluster) end() {
	processes := c.Processes()
	if err := errors.Join(c.Down(), c.Crashes()); err != nil {
		c.t.Error(err)
	}
	for _, p := range processes {
		log, _ := os.ReadFile(p.Log) // Postgres has none
		if c.t.Failed() && len(log) > 0 {
			c.t.Logf("log of %s:\n%s", p.Name, log[max(0, len(log)-16<<10):])
		}
	}
}

// Connect returns a client with every broker as a seed. It is closed when the test ends.
func (c *Cluster) Connect(opts ...client.Option) *client.Client {
	c.t.Helper()
	cc := c.Context()
	for i, address := range cc.Addresses {
		cc.Addresses[i] = sessiontest.URL(address)
	}
	conn, err := client.Connect(await.Within(c.t), "", append([]client.Option{client.WithContext(cc)}, opts...)...)
	c.must(err)
	c.t.Cleanup(conn.Close)
	return conn
}

// Admin returns an admin client with all permissions. It is closed when the test ends.
func (c *Cluster) Admin() *admin.Client {
	c.t.Helper()
	cc := c.Context()
	a, err := admin.New(admin.Config{HTTP: cc.ControlPlanes(), APIKey: cc.APIKey, CA: []byte(cc.CA)})
	c.must(err)
	c.t.Cleanup(a.Close)
	return a
}

// Create creates a log in the default namespace. The preset is [control.PresetStream],
// [control.PresetCache] or [control.PresetQueue].
func (c *Cluster) Create(preset string, spec control.LogSpec) control.LogDocument {
	c.t.Helper()
	log, err := c.Control().Logs(preset).Create(await.Within(c.t), control.DefaultTenant, control.DefaultNamespace, spec)
	c.must(err)
	return log
}

// Await waits until every shard of the log satisfies cond, such as [local.Online], and returns them.
func (c *Cluster) Await(log string, cond func(control.ShardDocument) bool) []control.ShardDocument {
	c.t.Helper()
	shards, err := c.Cluster.Await(await.Within(c.t), log, cond)
	c.must(err)
	return shards
}

// Leader waits until every shard of the log is served, and returns the name of one shard's leader.
func (c *Cluster) Leader(log string, shard int) string {
	c.t.Helper()
	return c.Await(log, local.LedWithout())[shard].Leader
}

// Converge waits until the files of an idle log hold the same batches on all replicas.
func (c *Cluster) Converge(log control.LogDocument) {
	c.t.Helper()
	c.must(c.Cluster.Converge(await.Within(c.t), log))
}

// Process returns the state, addresses and files of the named process.
func (c *Cluster) Process(name string) local.Process {
	c.t.Helper()
	p, err := c.Cluster.Process(name)
	c.must(err)
	return p
}
