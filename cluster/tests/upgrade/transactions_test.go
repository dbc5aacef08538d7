// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
)

// A released client knows nothing of transactions, so it cannot filter their records.
func TestReleasedBinarySeesOnlyCommittedRecords(t *testing.T) {
	needReleased(t)
	c := cluster.Start(t, cluster.Config{Kafka: local.KafkaDev, Settings: []string{heldSetting}})
	k := kafkaClient(t, siteOf(c), kgo.TransactionalID("writer"), kgo.DefaultProduceTopic("orders"))
	createTopic(t, k, "orders", 1, nil)
	stage := func(value string) {
		must(t, k.BeginTransaction())
		must(t, k.ProduceSync(within(t), kgo.KeyStringRecord("key", value)).FirstErr())
	}
	run := func(steps ...step) {
		for _, s := range steps {
			s.run(t, *released, c.ContextFile(), "")
		}
	}
	const read = "sub orders --from earliest --end"

	stage("first")
	must(t, k.EndTransaction(within(t), kgo.TryCommit))
	stage("aborted")
	must(t, k.EndTransaction(within(t), kgo.TryAbort))
	stage("second")
	run(step{command: "pub orders native"}, step{command: read, want: "first native"}, step{command: "get orders key", want: "first"})
	must(t, k.EndTransaction(within(t), kgo.TryCommit))
	run(step{command: read, want: "first native second"}, step{command: "get orders key", want: "second"})
}

// Released clients decode stored batches, which may have fields that they do not know.
func TestReleasedBinaryReadsRecordsOfThisTree(t *testing.T) {
	needReleased(t)
	p, s := startKafkaNode(t, "", heldSetting)
	fillKafka(t, s)
	steps := []step{
		{command: "sub mixed --from earliest --end", want: "n k"},
		{command: "sub shared --from earliest --end", want: "n k"},
		{command: "get shared kafka", want: "k"},
		{command: "get mixed native", want: "n"},
		{command: "get table cold-1", want: "1"}, // relocated
		{command: "get table cold-2", code: 5},
		{command: "cache keys table", want: "cold-0 cold-1 cold-3 cold-4 hot"},
		{command: "sub table --from earliest --end"},
		{command: "get scattered key-0", want: "new"},
		{command: "get grown key-0", want: "new"},
		{command: "sub ledger --from earliest --end", want: "committed committed"},
	}
	runSteps(t, *released, p, "margay", steps)
}
