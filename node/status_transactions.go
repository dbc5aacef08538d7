// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"margay.dev/router"
	"margay.dev/wire/control"
)

// transactionGrace is how long a transaction may hold back retention before the status reports it. Every
// transaction does so for a moment on a log that is at its size limit.
const transactionGrace = time.Minute

// transactionsCheck is not among [node.checks], because it names a log and probes need no token.
func (n *node) transactionsCheck() []control.StatusCheck {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // heartbeats wait for the status
	defer cancel()
	routes := n.broker.Routes().Load()
	return heldRetention(n.broker.UnfinishedTransactions(ctx), n.cfg.Wall(), func(s control.ShardRef) string {
		if l, found := routes.ByID(router.LogID(s.Log)); found {
			return l.Name
		}
		return "a deleted log"
	})
}

// heldRetention names the oldest transaction that keeps a shard from deleting records. It returns no check
// if there is none.
func heldRetention(unfinished []control.KafkaProducer, now time.Time, logOf func(control.ShardRef) string) []control.StatusCheck {
	holding := slices.DeleteFunc(unfinished, func(p control.KafkaProducer) bool {
		return !p.HoldsRetention || !p.Open || now.Sub(p.Since) < transactionGrace
	})
	if len(holding) == 0 {
		return nil
	}
	p := slices.MinFunc(holding, func(a, b control.KafkaProducer) int { return a.Since.Compare(b.Since) })
	reason := fmt.Sprintf("Kafka transaction %q has been open for %v and holds back the retention of shard %d of %s; see `margay kafka-transaction list`",
		p.TransactionalID, now.Sub(p.Since).Truncate(time.Minute), p.Shard.Shard, logOf(p.Shard))
	return []control.StatusCheck{{Name: "kafka_transactions", Advisory: true, Reason: reason}}
}
