// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/control"
)

func TestShareGroupIsServedByEveryBrokerAndOutlivesItsCoordinator(t *testing.T) {
	if !hasBuildTag("synctests") {
		t.Skip("needs virtual time")
	}
	bubble.Run(t, 1, testShareGroupOutlivesItsCoordinator)
}

func testShareGroupOutlivesItsCoordinator(t *testing.T, b *bubble.Bubble) {
	names := map[string]string{} // by the address of the Kafka listener
	entry, nodes := b.StartJoined(func(cfg *node.Config) {
		host, _, _ := net.SplitHostPort(cfg.Listen)
		cfg.Kafka = &node.Kafka{Listen: host + ":9092", Dev: true, Plaintext: true}
		names[cfg.Kafka.Listen] = cfg.Membership.Name
	})
	s := &server{tb: t, control: entry.API()}
	eventually(t, "the queue exists", func() bool {
		_, err := s.control.CreateQueue(t.Context(), "default", "default", control.QueueSpec{Name: "q", Shards: new(3), Replicas: new(3)})
		return err == nil
	})
	brokers := map[string]*shareGroupClient{}
	for address := range names {
		conn, err := b.Network.Dial(t.Context(), "tcp", address)
		must(t, err)
		defer conn.Close()
		brokers[address] = &shareGroupClient{&socket{t, conn}, "g"}
	}
	coordinator := func() (address string) {
		eventually(t, "a running broker coordinates the group", func() bool {
			for _, g := range brokers {
				found := g.call(3, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse)
				address = fmt.Sprint(found.Host, ":", found.Port)
			}
			return brokers[address] != nil && brokers[address].beat(1, "q").ErrorCode == 0
		})
		return address
	}
	first := coordinator()
	brokers[first].awaitPartitions(3)

	c := entry.Connect()
	defer c.Close()
	native, attempts := c.Queue("q").Group("g"), 1
	for _, g := range brokers {
		attempts++
		g.expectConfigure(fmt.Sprint("share.delivery.count.limit=", attempts), nil)
		if got := shareGroupSettings(t, native).MaxAttempts; got != attempts {
			t.Errorf("the queue group has %d attempts, want %d", got, attempts)
		}
	}
	brokers[first].expectOffsets("q/0:0+0 q/1:0+0 q/2:0+0")

	s.awaitGroupShards(func(d control.ShardDocument) bool { return len(d.Replicas) == 3 })
	nodes[names[first]].Kill()
	delete(brokers, first)
	var next *shareGroupClient
	eventually(t, "another broker knows the member", func() bool {
		for _, g := range brokers {
			if g.beat(1).ErrorCode == 0 {
				next = g
			}
		}
		return next != nil
	})
	next.expectConfigs(fmt.Sprint("share.delivery.count.limit=", attempts))
	expectCode(t, "delete with a member", next.delete(), kerr.NonEmptyGroup)
	next.leave()
	eventually(t, "the group is deleted", func() bool {
		time.Sleep(time.Second) // until then, a partition or the control plane may lack a leader
		return next.delete() == 0
	})
	if shareGroupSettings(t, native) != nil {
		t.Error("the queue group remains")
	}
}
