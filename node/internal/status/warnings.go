// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/router"
	"margay.dev/wire/control"
)

const (
	warningKeyMemory = "key_memory"
	// keyMemoryPercent is the use from which the status warns. A cache whose keys expire hovers around the
	// limit, and a warning that came and went would be missed.
	keyMemoryPercent = 95
)

// keyMemoryWarnings reports key indexes that are at or near their limit, in bytes. A failed check would
// change the exit code of `margay status`, and hold up a rolling upgrade.
func keyMemoryWarnings(node string, used, limit int64) []control.StatusWarning {
	if limit == 0 || used < limit/100*keyMemoryPercent {
		return nil
	}
	state := "is about to refuse"
	if used > limit {
		state = "refuses"
	}
	reason := fmt.Sprintf("%s %s new keys, because its key indexes use %d%% of storage.key_memory (%d bytes): "+
		"delete keys, or raise that setting, or limits.memory if it has its default", node, state, used*100/limit, limit)
	return []control.StatusWarning{{Name: warningKeyMemory, Reason: reason}}
}

// processorWarnings reports the blocked processors, given by the full names of their caches. The text names
// neither the node nor the shards, so that a cluster's status has one warning for each processor.
func processorWarnings(blocked map[string]string) (warnings []control.StatusWarning) {
	for _, cache := range slices.Sorted(maps.Keys(blocked)) {
		reason := fmt.Sprintf("processor %s of %s is blocked; `margay processor info %[2]s` shows the offset and the reason", blocked[cache], cache)
		warnings = append(warnings, control.StatusWarning{Name: control.WarningProcessorBlocked, Log: cache, Reason: reason})
	}
	return warnings
}

// transactionGrace is how long a transaction may hold back retention before the status reports it. Every
// transaction does so for a moment on a log that is at its size limit.
const transactionGrace = time.Minute

// transactionWarnings reports the logs whose retention waits for a transaction.
func (n *Node) transactionWarnings() []control.StatusWarning {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // heartbeats wait for the status
	defer cancel()
	routes := n.Broker.Routes().Load()
	return heldRetention(n.Broker.UnfinishedTransactions(ctx), n.Wall(), func(s control.ShardRef) string {
		if l, found := routes.ByID(router.LogID(s.Log)); found {
			return l.Name
		}
		return ""
	})
}

// heldRetention names, for each log, the oldest transaction that keeps a shard from deleting records. The
// oldest comes first. logOf returns "" for a deleted log.
func heldRetention(unfinished []control.KafkaProducer, now time.Time, logOf func(control.ShardRef) string) []control.StatusWarning {
	holding := slices.DeleteFunc(unfinished, func(p control.KafkaProducer) bool {
		return !p.HoldsRetention || !p.Open || now.Sub(p.Since) < transactionGrace
	})
	slices.SortFunc(holding, func(a, b control.KafkaProducer) int { return a.Since.Compare(b.Since) })
	var warnings []control.StatusWarning
	named := map[string]bool{}
	for _, p := range holding {
		log := logOf(p.Shard)
		if log == "" || named[log] || len(warnings) == maxUnwell {
			continue
		}
		named[log] = true
		reason := fmt.Sprintf("Kafka transaction %q has been open for %v and holds back the retention of shard %d of %s; see `margay kafka-transaction list`",
			p.TransactionalID, now.Sub(p.Since).Truncate(time.Minute), p.Shard.Shard, log)
		warnings = append(warnings, control.StatusWarning{
			Name:   control.WarningKafkaTransactions,
			Log:    log,
			Reason: reason,
		})
	}
	return warnings
}
