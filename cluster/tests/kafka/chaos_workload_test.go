// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
)

func TestKafkaWorkloadOfChaos(t *testing.T) {
	t.Parallel()
	s, _ := startCluster(t, local.KafkaDev)
	start := func(t *testing.T, kind string) *workload.Kafka {
		t.Helper()
		w, err := workload.StartKafka(within(t), workload.Config{Log: kind, Pause: 20 * time.Millisecond}, kind, s.seeds)
		must(t, err)
		t.Cleanup(w.Close)
		must(t, w.Progress(within(t), 20))
		return w
	}

	t.Run("a copy that its producer did not send is a violation", func(t *testing.T) {
		w := start(t, workload.PlainTopic)
		must(t, w.Verify(within(t)))
		var copies []*kgo.Record
		for range 1000 { // more than the producer can have sent while the topic was new
			copies = append(copies, &kgo.Record{Topic: workload.PlainTopic, Value: []byte("<plain/1>")})
		}
		must(t, s.franz().ProduceSync(within(t), copies...).FirstErr())
		found := w.Check(within(t))
		if len(found) == 0 {
			t.Error("the copies were not noticed")
		}
		for _, err := range found {
			if !strings.Contains(err.Error(), `twice`) || !strings.Contains(err.Error(), "<plain/1>") {
				t.Error(err)
			}
		}
	})

	t.Run("consumers get every record of a growing topic", func(t *testing.T) {
		w, err := workload.StartKafka(within(t), workload.Config{Log: "growing", Pause: 20 * time.Millisecond}, workload.PlainTopic, s.seeds)
		must(t, err)
		defer w.Close()
		must(t, w.Progress(within(t), 20))
		w.Grow(2)
		must(t, w.AwaitGrowth(within(t)))
		for _, err := range w.Check(within(t)) {
			t.Error(err)
		}
	})

	t.Run("consumers get every record of a recreated topic", func(t *testing.T) {
		w := start(t, workload.RecreatedTopic)
		must(t, w.Recreate(within(t), true))
		for _, err := range w.Check(within(t)) {
			t.Error(err)
		}
	})
}
