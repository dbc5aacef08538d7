// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"flag"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

var shareSeeds = flag.Uint64("share-seeds", 1, "number of runs of TestShareSessionsAndWorkersSurviveKills")

// Share consumers and native workers drain one group. The queues' checker finds a message that is lost, or
// that returns after a confirmed accept.
func TestShareSessionsAndWorkersSurviveKills(t *testing.T) {
	if !hasBuildTag("synctests") {
		t.Skip("needs virtual time")
	}
	for seed := range *shareSeeds {
		t.Run(fmt.Sprint(seed+1), func(t *testing.T) { bubble.Run(t, seed+1, drainDuringKills) })
	}
}

func drainDuringKills(t *testing.T, b *bubble.Bubble) {
	var brokers []string
	entry, nodes := b.StartJoined(func(cfg *node.Config) {
		host, _, _ := net.SplitHostPort(cfg.Listen)
		cfg.Kafka = &node.Kafka{Listen: host + ":9092", Dev: true, Plaintext: true}
		brokers = append(brokers, cfg.Kafka.Listen)
	})
	patiently := func() context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		t.Cleanup(cancel)
		return ctx
	}
	api, poll := entry.API(), await.Poll{Every: 200 * time.Millisecond, Limit: 5 * time.Minute}
	poll.True(t, "the queue's creation", func() bool {
		_, err := api.CreateQueue(t.Context(), "default", "default", control.QueueSpec{Name: "q", Shards: new(3), Replicas: new(3)})
		return err == nil
	})
	leaders := func() (names []string) {
		poll.True(t, "all replicas", func() bool {
			shards, _ := api.Shards(t.Context(), "default", "default", "q")
			names = nil
			for _, s := range shards {
				if s.State == control.ShardOnline {
					names = append(names, s.Leader)
				}
			}
			return len(names) == 3
		})
		return names
	}
	leaders()

	cfg := workload.Config{Log: "q", Connect: entry.Connect, Pause: 50 * time.Millisecond, Seed: b.Seed}
	w, err := workload.StartSharedQueue(patiently(), cfg, 0, brokers, kgo.Dialer(b.Network.Dial))
	must(t, err)
	defer w.Close()
	rng := b.Rand("kills")
	for range 3 {
		victim := nodes[leaders()[rng.IntN(3)]]
		time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
		if rng.IntN(2) == 0 {
			victim.Kill()
		} else {
			victim.PowerCut(rng)
		}
		time.Sleep(3 * time.Second)
		must(t, w.Progress(patiently(), 20))
		victim.Boot()
		must(t, w.Progress(patiently(), 20))
	}
	for _, violation := range w.Check(patiently()) {
		t.Error(violation)
	}
	pushed, delivered, settled := w.Counts()
	t.Logf("%d pushed, %d delivered, settled %v", pushed, delivered, settled)
}
