// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"slices"

	"margay.dev/wire/control"
)

// Condition is one shard's part of a [control.LogCondition].
type Condition struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// ConditionNames returns the conditions that brokers of this release report.
func ConditionNames() []string {
	return []string{
		control.ConditionQueueFull, control.ConditionMaxKeys, control.ConditionDedupIDs, control.ConditionProducersFull,
		control.ConditionLimitReached, control.ConditionQuota, control.ConditionErasureWaits, control.ConditionShardClosed,
		control.ConditionRecordsLost,
	}
}

// maxWarnings bounds [control.Status.Warnings].
const maxWarnings = 100

// LimitWarnings returns the warnings that a status shows. A log's condition appears once, however many shards
// report it. Conditions come last, because any tenant can cause enough of them to displace the other warnings.
func LimitWarnings(all []control.StatusWarning) []control.StatusWarning {
	var others, conditions []control.StatusWarning
	names, seen := ConditionNames(), map[[2]string]bool{}
	for _, w := range all {
		key := [2]string{w.Log, w.Name}
		switch {
		case w.Log == "" || !slices.Contains(names, w.Name):
			others = append(others, w)
		case !seen[key]:
			seen[key] = true
			conditions = append(conditions, w)
		}
	}
	all = slices.Concat(others, conditions)
	return all[:min(len(all), maxWarnings)]
}
