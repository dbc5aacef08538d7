// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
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
	x := &brokers{t: t}
	x.Node, x.nodes = b.StartBrokers(edits...)
	x.seed = "" // new clients begin with b1
	x.api = x.API()
	return x
}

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
