// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/control"
)

func (s *server) growQueue(name string, shards int) {
	s.tb.Helper()
	patch := control.LogPatch{Shards: &shards, MoveKeys: true}
	_, err := s.control.Logs(control.PresetQueue).Update(within(s.tb), "default", "default", name, 0, patch)
	must(s.tb, err)
}

func TestShareConsumerAndProducerContinueWhileAQueueGrows(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startNode(t, local.KafkaDev)
		s.shareGroupQueue("q")
		producer := s.franz(kgo.DefaultProduceTopic("q"), kgo.MetadataMaxAge(100*time.Millisecond))
		consumer := s.franz(kgo.ConsumeTopics("q"), kgo.ShareGroup("g"), kgo.FetchMaxWait(200*time.Millisecond))
		unseen, partitions := map[string]bool{}, map[int32]bool{}
		produce := func() {
			key := fmt.Sprint(len(unseen), " ", time.Now())
			r, err := producer.ProduceSync(within(t), kgo.KeyStringRecord(key, "")).First()
			must(t, err)
			unseen[key], partitions[r.Partition] = true, true
		}
		consume := func() {
			for ctx := within(t); len(unseen) > 0; must(t, ctx.Err()) {
				for r := range consumer.PollFetches(ctx).RecordsAll() {
					delete(unseen, string(r.Key))
				}
			}
		}
		produce()
		consume()
		expectCode(t, "CreatePartitions", s.createPartitions(growRequest("q", 4)), kerr.PolicyViolation)
		s.growQueue("q", 4)
		eventually(t, "the producer has used all partitions", func() bool {
			produce()
			return len(partitions) == 4
		})
		consume()
	})
}

// The coordinator looks the topic up before the shards are added, and reaches shard 0 after they have adopted its groups.
func TestShareGroupCommandReachesShardsThatWereAddedMeanwhile(t *testing.T) {
	if !hasBuildTag("synctests") {
		t.Skip("needs virtual time")
	}
	for _, tc := range []struct {
		name   string
		op     func(g *shareGroupClient, topic string) int16
		exists bool // the queue group exists before op
		shards int  // shards that have it afterwards
	}{
		{"create", func(g *shareGroupClient, topic string) int16 { return g.seek(topic, 0, 0) }, false, 4},
		{"delete", func(g *shareGroupClient, _ string) int16 { return g.delete() }, true, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
				x := startRemoteShareGroup(t, b)
				if tc.exists {
					expectCode(t, "create", x.group.seek(x.queue.Name(), 0, 0), nil)
				}
				b.Network.Cut(x.coordinator, x.leader)
				result := make(chan int16, 1)
				go func() { result <- tc.op(x.group, x.queue.Name()) }()
				time.Sleep(10 * time.Millisecond)
				x.growQueue(x.queue.Name(), 4)
				time.Sleep(500 * time.Millisecond)
				b.Network.Heal()
				expectCode(t, tc.name, <-result, nil)
				groups, err := x.queue.Groups(t.Context())
				must(t, err)
				shards := 0
				for _, g := range groups {
					shards += len(g.Shards)
				}
				if shards != tc.shards {
					t.Errorf("%d shards have the queue group, want %d", shards, tc.shards)
				}
			})
		})
	}
}

// remoteShareGroup is a share group, and a queue of one shard that another broker than the group's coordinator leads.
type remoteShareGroup struct {
	*server
	group               *shareGroupClient
	queue               *client.Queue
	coordinator, leader netip.Addr
}

func startRemoteShareGroup(t *testing.T, b *bubble.Bubble) (x remoteShareGroup) {
	hosts := map[string]netip.Addr{} // by the broker's name
	entry, _ := b.StartBrokers(func(cfg *node.Config) {
		host, _, _ := net.SplitHostPort(cfg.Listen)
		cfg.Kafka = &node.Kafka{Listen: host + ":9092", Dev: true, Plaintext: true}
		hosts[cfg.Cluster.Name] = netip.MustParseAddr(host)
	})
	x.server = &server{tb: t, control: entry.API()}
	dial := func(host netip.Addr) *shareGroupClient {
		conn, err := b.Network.Dial(t.Context(), "tcp", host.String()+":9092")
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		return &shareGroupClient{&socket{t, conn}, "g"}
	}
	first := dial(hosts["b1"])
	eventually(t, "a broker coordinates the group", func() bool {
		found := first.call(3, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse)
		x.coordinator, _ = netip.ParseAddr(found.Host)
		return found.ErrorCode == 0
	})
	x.group = dial(x.coordinator)
	c := entry.Connect()
	for i := 0; !x.leader.IsValid() || x.leader == x.coordinator; i++ {
		x.queue = c.Queue(fmt.Sprint("q", i))
		_, err := x.control.CreateQueue(t.Context(), "default", "default", control.QueueSpec{Name: x.queue.Name(), Replicas: new(1)})
		must(t, err)
		time.Sleep(3 * time.Second) // for the next heartbeats
		shards, err := x.control.Shards(t.Context(), "default", "default", x.queue.Name())
		must(t, err)
		x.leader = hosts[shards[0].Leader]
	}
	return x
}
