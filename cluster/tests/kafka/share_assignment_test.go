// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// shareCluster is three brokers with the queue q and its group g. Each broker leads one partition.
type shareCluster struct {
	sessionSite
	bubble *bubble.Bubble
}

func simulateShareCluster(t *testing.T, cfg client.GroupConfig, test func(*testing.T, shareCluster)) {
	if !hasBuildTag("synctests") {
		t.Skip("needs virtual time")
	}
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		s := &server{tb: t}
		entry, _ := b.StartJoined(func(cfg *node.Config) {
			host, _, _ := net.SplitHostPort(cfg.Listen)
			cfg.Kafka = &node.Kafka{Listen: host + ":9092", Dev: true, Plaintext: true}
			s.seeds = append(s.seeds, cfg.Kafka.Listen)
		})
		api := entry.API()
		eventually(t, "the queue exists", func() bool {
			_, err := api.CreateQueue(t.Context(), "default", "default", control.QueueSpec{Name: "q", Shards: new(3), Replicas: new(3)})
			return err == nil
		})
		eventually(t, "each broker leads a partition", func() bool {
			shards, _ := api.Shards(t.Context(), "default", "default", "q")
			leaders := map[string]bool{}
			for _, shard := range shards {
				leaders[shard.Leader] = true
			}
			return len(leaders) == 3 && !leaders[""]
		})
		c := entry.Connect()
		defer c.Close()
		must(t, c.Queue("q").Group("g").Ensure(within(t), cfg))
		test(t, shareCluster{sessionSite{s, c.Queue("q")}, b})
	})
}

// members starts n members, and returns once each has had a heartbeat since the last one joined.
func (c shareCluster) members(n int, cfg javaConfig) (all []*javaMember) {
	cfg.group, cfg.topics, cfg.dial = "g", []string{"q"}, c.bubble.Network.Dial
	for range n {
		all = append(all, c.javaMember(cfg))
	}
	time.Sleep(5 * time.Second)
	return all
}

// fill appends n records to each of the partitions.
func (c shareCluster) fill(n int, partitions ...int32) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.seeds...), kgo.Dialer(c.bubble.Network.Dial),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(c.tb, err)
	defer producer.Close()
	var records []*kgo.Record
	for _, p := range partitions {
		for i := range n {
			records = append(records, &kgo.Record{Topic: "q", Partition: p, Value: fmt.Append(nil, i)})
		}
	}
	must(c.tb, producer.ProduceSync(within(c.tb), records...).FirstErr())
}

// runShareJobs lets the members work for a while, closes them, and returns how many jobs they have run.
func runShareJobs(members []*javaMember, each, total time.Duration) int64 {
	var runs atomic.Int64
	var working sync.WaitGroup
	deadline := time.Now().Add(total)
	for _, m := range members {
		working.Go(func() {
			for time.Now().Before(deadline) {
				n := len(m.poll(time.Second))
				runs.Add(int64(n))
				time.Sleep(time.Duration(n) * each)
			}
			m.close()
		})
	}
	working.Wait()
	return runs.Load()
}

// The responses of further brokers would wait in the member's buffer until their locks expire.
func TestShareMembersThatFetchFromAllBrokersRunEachJobOnce(t *testing.T) {
	simulateShareCluster(t, client.GroupConfig{AckWait: 6 * time.Second, MaxAttempts: 5}, func(t *testing.T, c shareCluster) {
		members := c.members(3, javaConfig{maxRecords: 1})
		c.fill(15, 0, 1, 2)
		if runs := runShareJobs(members, 4*time.Second, 70*time.Second); runs != 45 {
			t.Errorf("45 jobs ran %d times", runs)
		}
		c.expectGroup("45 acked, 0 failed, 0 held, 0 dead")
	})
}

// Each fetch from an idle broker would take the whole fetch.max.wait.ms.
func TestShareMembersThatFetchFromOneBrokerAtATimeDrainABacklog(t *testing.T) {
	simulateShareCluster(t, client.GroupConfig{}, func(t *testing.T, c shareCluster) {
		members := c.members(3, javaConfig{maxRecords: 1, recordLimit: true})
		c.fill(200, 1)
		if runs := runShareJobs(members, 0, 5*time.Second); runs != 200 {
			t.Errorf("%d of 200 jobs ran in 5 s", runs)
		}
	})
}

func TestSharePartitionsOfACrashedMemberMoveBeforeItsSessionEnds(t *testing.T) {
	simulateShareCluster(t, client.GroupConfig{}, func(t *testing.T, c shareCluster) {
		members := c.members(3, javaConfig{maxRecords: 500})
		members[0].crash()
		c.fill(5, 0, 1, 2)
		if runs := runShareJobs(members[1:], 0, 15*time.Second); runs != 15 {
			t.Errorf("%d of 15 jobs ran in 15 s", runs)
		}
	})
}
