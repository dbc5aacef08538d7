// SPDX-License-Identifier: Apache-2.0

package control

// Values of [LogCondition.Name]. Each is also a [StatusWarning.Name], and a label of margay_log_condition.
const (
	ConditionQueueFull     = "queue_full"     // a queue has reached max_bytes
	ConditionMaxKeys       = "max_keys"       // a cache has reached max_keys
	ConditionDedupIDs      = "dedup_ids"      // the dedup ids are near their limit, or at it
	ConditionProducersFull = "producers_full" // a new producer was refused within the last minute
	ConditionLimitReached  = "limit_reached"  // another count, such as that of groups, has caused a refusal within the last minute
	ConditionQuota         = "quota"          // a quota of the log or its tenant refuses requests
	ConditionErasureWaits  = "erasure_waits"  // the erasure for max_compaction_lag lacks space, memory or a replica
	ConditionShardClosed   = "shard_closed"   // a queue's added shard has waited 10 s for the groups of shard 0
	ConditionRecordsLost   = "records_lost"   // retention or a trim has passed a durable subscription's cursor
)

// LogCondition is a lasting state in which a log refuses requests, or has lost records. It affects neither the
// verdict of the status nor readiness.
type LogCondition struct {
	Name   string   `json:"name" doc:"queue_full, max_keys, dedup_ids, producers_full, limit_reached, quota, erasure_waits, shard_closed or records_lost. Later releases may add others"`
	Reason string   `json:"reason" doc:"The cause in the first of the shards, and its remedy"`
	Shards []uint32 `json:"shards,omitempty" doc:"The shards that have the condition"`
}
