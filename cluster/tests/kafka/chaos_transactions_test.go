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

func TestTransactionalWorkloadReportsOnlyAnInjectedCopy(t *testing.T) {
	t.Parallel()
	s, _ := startCluster(t, local.KafkaDev)
	w, err := workload.StartTransactions(within(t), workload.Config{Log: "etl", Pause: 20 * time.Millisecond}, s.seeds)
	must(t, err)
	defer w.Close()
	must(t, w.Progress(within(t), 20))

	output := w.Topics()[1]
	client := s.franz(kgo.ConsumeTopics(output))
	fetches := client.PollRecords(within(t), 1)
	must(t, fetches.Err())
	must(t, client.ProduceSync(within(t), &kgo.Record{Topic: output, Value: fetches.Records()[0].Value}).FirstErr())
	if found := w.Check(within(t)); len(found) != 1 || !strings.Contains(found[0].Error(), "is stored 2 times") {
		t.Errorf("got %v, want one repeated record", found)
	}
}
