// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"margay.dev/router"
	"margay.dev/wire/control"
)

// maxTopicsNamed bounds the length of a check's reason.
const maxTopicsNamed = 10

// retentionCheck names the topics whose retention has kept records because their origin is
// unknown. It is not among [Node.checks], because it names logs and probes need no token.
func (n *Node) retentionCheck() []control.StatusCheck {
	routes := n.Broker.Routes().Load()
	kept := map[string]int64{}
	for ref, records := range n.Broker.RecordsOfUnknownOrigin() {
		if l, found := routes.ByID(router.LogID(ref.Log)); found {
			kept[l.Name] += records
		}
	}
	return keptRecords(kept)
}

// keptRecords returns the check for the number of records that each topic has kept, if any has.
func keptRecords(kept map[string]int64) []control.StatusCheck {
	if len(kept) == 0 {
		return nil
	}
	var topics []string
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		topics = append(topics, fmt.Sprintf("%s has kept %d records", name, kept[name]))
	}
	if len(topics) > maxTopicsNamed {
		topics = append(topics[:maxTopicsNamed], fmt.Sprintf("and so on for %d more topics", len(topics)-maxTopicsNamed))
	}
	reason := fmt.Sprintf("the retention of %s, because format versions below 4 did not store whether Kafka clients wrote them; "+
		"set the topic config %s to true to expire them all, or to false to keep them", strings.Join(topics, ", "), control.KafkaExpireUnknown)
	return []control.StatusCheck{{Name: "kafka_retention", Advisory: true, Reason: reason}}
}
