// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"maps"
	"slices"

	"margay.dev/router"
	"margay.dev/wire/control"
)

// retentionCheck names the topic whose retention has kept the most records because their origin is
// unknown. Like [node.transactionsCheck], it is not among [node.checks].
func (n *node) retentionCheck() []control.StatusCheck {
	// A rolling upgrade waits for a healthy status, and old brokers would ignore the operator's decision.
	if n.broker.Format() < control.FormatFields {
		return nil
	}
	routes, kept := n.broker.Routes().Load(), map[string]int64{}
	for ref, records := range n.broker.RecordsOfUnknownOrigin() {
		if l, found := routes.ByID(router.LogID(ref.Log)); found {
			kept[l.Name] += records
		}
	}
	if len(kept) == 0 {
		return nil
	}
	worst := ""
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		if kept[name] > kept[worst] {
			worst = name
		}
	}
	reason := fmt.Sprintf("the retention of %s has kept %d records, because an earlier release did not store whether Kafka clients "+
		"wrote them; set the topic config %s to true to expire them all, or to false to keep them", worst, kept[worst], control.KafkaExpireUnknown)
	return []control.StatusCheck{{Name: "kafka_retention", Advisory: true, Reason: reason}}
}
