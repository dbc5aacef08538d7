// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// brokers is a cluster of three brokers on separate hosts and disks. Its tests name their log "s".
type brokers struct {
	*Node  // only for connecting
	t      *testing.T
	api    *control.Client
	nodes  map[string]*Node
	shared *client.Client // used by write
}

// startBrokers applies the edits at each start of a broker.
func startBrokers(t *testing.T, b *Bubble, edits ...func(*node.Config)) *brokers {
	b.Network.SetWeather(Weather{Delay: time.Millisecond})
	began := time.Now().Add(-time.Hour)
	network := trio.Network{
		ControlPlane: "127.0.0.1:7400", Sockets: b.Network, Dialer: brokerDialer{Network: b.Network},
		Boot: func() time.Duration { return time.Since(began) },
	}
	for i := range network.Brokers {
		host := fmt.Sprint("10.0.0.", i+2)
		network.Brokers[i] = trio.Addresses{Client: host + ":7420", Peer: host + ":7422", HTTP: fmt.Sprint("127.0.0.1:", 7431+i)}
	}
	cfg := node.Config{
		Dir: t.TempDir(), Version: "test", Sockets: b.Network,
		Logger: slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	cluster := trio.New(t, cfg, network)
	x := &brokers{Node: &Node{b: b, scheme: "margay://", info: cluster.Info()}, t: t, nodes: map[string]*Node{}}
	run := func(ctx context.Context, cfg node.Config) error {
		for _, edit := range edits {
			edit(&cfg)
		}
		return node.Run(ctx, cfg)
	}
	for i, at := range network.Brokers {
		n := &Node{b: b, cfg: cluster.Config(i, cfg), disk: memfs.New(b.Rand("disk")), run: run, listeners: []string{at.Client, at.Peer, at.HTTP}}
		n.cfg.Cluster.Dialer, n.cfg.Cluster.PeerTLS = brokerDialer{b.Network, n.host()}, false
		n.Boot()
		t.Cleanup(n.Stop)
		x.nodes[n.cfg.Cluster.Name] = n
	}
	x.api = x.API()
	return x
}

func (n *Node) host() netip.Addr { return netip.MustParseAddrPort(n.cfg.Listen).Addr() }

// waitUntil polls a condition in virtual time.
var waitUntil = await.Poll{Every: 100 * time.Millisecond, Limit: time.Minute}.True

func (x *brokers) create(preset string, spec control.LogSpec) {
	spec.Name = "s"
	must(x.api.Logs(preset).Create(x.t.Context(), "default", "default", spec))(x.t)
	x.awaitOnline()
}

func (x *brokers) awaitOnline() {
	time.Sleep(2 * time.Second) // for the next heartbeats
	waitUntil(x.t, "the shard is online", func() bool { return x.shard().State == control.ShardOnline })
}

func (x *brokers) shard() control.ShardDocument {
	return must(x.api.Shards(x.t.Context(), "default", "default", "s"))(x.t)[0]
}

func (x *brokers) leader() *Node { return x.nodes[x.shard().Leader] }

// isolateLeader separates the leader from the other brokers, but not from clients.
func (x *brokers) isolateLeader() {
	leader := x.leader()
	for _, n := range x.nodes {
		x.b.Network.Cut(leader.host(), n.host())
		x.b.Network.Cut(n.host(), leader.host())
	}
}

func (x *brokers) awaitLeaderAfter(generation uint64) {
	waitUntil(x.t, "a new leader is elected", func() bool {
		s := x.shard()
		return s.Generation > generation && s.Leader != ""
	})
}
