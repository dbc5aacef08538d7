// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane/identity"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// addNumberedBroker starts a further broker, with the name and the addresses that its number implies.
func (x *brokers) addNumberedBroker(number int) {
	name, host, first := fmt.Sprint("b", number), fmt.Sprint("10.0.0.", number+1), x.nodes["b1"]
	n := &Node{b: x.b, cfg: first.cfg, disk: memfs.New(x.b.Rand("disk")), run: first.run}
	n.cfg.Dir, n.cfg.Listen, n.cfg.HTTP = x.t.TempDir(), host+":7420", fmt.Sprint("127.0.0.1:", 7430+number)
	member := *first.cfg.Cluster
	member.Name, member.PeerListen, member.Dialer = name, host+":7422", brokerDialer{x.b.Network, n.host()}
	n.cfg.Cluster, n.listeners = &member, []string{n.cfg.Listen, member.PeerListen, n.cfg.HTTP}
	must(0, identity.IssueNode(member.Certs, name, host))(x.t)
	n.Boot()
	x.t.Cleanup(n.Stop)
	x.nodes[name] = n
}

func (x *brokers) killSilently(names ...string) {
	for _, name := range names {
		x.b.Network.CutOff(x.nodes[name].host()) // not even its last packets arrive
	}
	for _, name := range names {
		x.nodes[name].Kill()
	}
}

func TestKeylessPushesAvoidAShardWithoutAMajority(t *testing.T) {
	for _, second := range []int{0, 1} {
		t.Run(fmt.Sprint("b1 and its peer ", second), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.addNumberedBroker(4)
				x.addNumberedBroker(5)
				x.create(control.PresetQueue, control.LogSpec{Shards: new(2)})
				shards := must(x.api.Shards(t.Context(), "default", "default", "s"))(t)
				// b1 is the first broker to which a client turns from a silent seed.
				lost := slices.IndexFunc(shards, func(s control.ShardDocument) bool { return slices.Contains(s.Replicas, "b1") })
				peers := slices.DeleteFunc(slices.Clone(shards[lost].Replicas), func(name string) bool { return name == "b1" })
				victims := []string{"b1", peers[second]}
				t.Logf("replicas %v and %v, led by %s and %s", shards[0].Replicas, shards[1].Replicas, shards[0].Leader, shards[1].Leader)

				// Each broker is the seed of clients that have pushed before, and of clients that have not.
				rec, queues := client.Record{Value: []byte("v")}, map[string]*client.Queue{}
				for name, n := range x.nodes {
					x.seed = n.cfg.Listen
					for i, pushes := range []int{0, 0, 4} {
						q := x.Connect().Queue("s")
						for range pushes {
							must(q.Push(soon(t), rec))(t)
						}
						queues[fmt.Sprintf("client %d of %s after %d pushes", i, name, pushes)] = q
					}
				}
				x.killSilently(victims...)
				time.Sleep(4 * time.Second)
				pushConcurrently(t, queues, func(shard uint32) bool { return int(shard) != lost })
			})
		})
	}
}

func TestKeylessPushesPassSeveralDeadShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetQueue)
		served := slices.IndexFunc([]int{0, 1, 2}, func(shard int) bool { return x.leaderOf(shard) == x.nodes["b1"] })
		queues := map[string]*client.Queue{}
		for i := range 6 { // each starts at a random shard
			queues[fmt.Sprint("client ", i)] = x.Connect().Queue("s")
		}
		x.killSilently("b2", "b3")
		pushConcurrently(t, queues, func(shard uint32) bool { return int(shard) == served })
	})
}

// pushConcurrently makes six pushes without a key through each queue, with a deadline of 2 s.
func pushConcurrently(t *testing.T, queues map[string]*client.Queue, served func(shard uint32) bool) {
	var all sync.WaitGroup
	for name, q := range queues {
		all.Go(func() {
			for i := range 6 {
				ack, err := q.Push(timeout(t, 2*time.Second), client.Record{Value: []byte("v")})
				if err != nil || !served(ack.Shard) {
					t.Errorf("%s: push %d went to shard %d: %v", name, i, ack.Shard, err)
				}
			}
		})
	}
	all.Wait()
}
