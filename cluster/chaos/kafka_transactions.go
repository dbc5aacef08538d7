// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
)

// startTransactions starts an exactly-once Kafka application on topics of its own.
func (l *load) startTransactions(ctx context.Context, c *local.Cluster, seed uint64) error {
	w, err := workload.StartTransactions(ctx, workload.Config{Log: "chaos-kafka-txn", Pause: pause, Seed: seed}, c.KafkaBrokers())
	if err != nil {
		return err
	}
	l.workloads = append(l.workloads, namedWorkload{"kafka-transactions", w})
	l.builtIn = append(l.builtIn, w.Topics()...)
	return nil
}
