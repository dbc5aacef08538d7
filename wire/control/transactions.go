// SPDX-License-Identifier: Apache-2.0

package control

import (
	"strings"
	"time"
)

// KafkaProducer is what one shard knows about an idempotent or transactional Kafka producer.
type KafkaProducer struct {
	Shard ShardRef
	ID    int64
	Epoch int16
	// Records counts the records that the producer has sent to the shard in this epoch.
	Records uint64
	// LastActive is the time of its last batch, or of the last change of its transaction.
	LastActive time.Time
	// TransactionalID is empty for a producer that is only idempotent. The fields below are then zero.
	TransactionalID string
	Transaction     uint64 // number of the latest one
	// Open is set until the shard learns the transaction's outcome. Since is when it was opened or ended.
	Open  bool
	Since time.Time
	// StagedRecords and StagedBytes measure what is neither released nor aborted yet.
	StagedRecords, StagedBytes uint64
	// HoldsRetention is set if those bytes have kept the shard from deleting a segment.
	HoldsRetention bool
	// LastStaged rises with each batch that the transaction stages in the shard. It is 0 if there is none.
	LastStaged uint64
	// Quiet is the time since that batch. It is very long if an earlier leader has staged it.
	Quiet time.Duration
}

// KafkaAwaitOpen is the topic config that makes end offsets with read_uncommitted wait for every open
// transaction. It is "true" or "false".
const KafkaAwaitOpen = "margay.await.open.transactions"

// AwaitsOpenTransactions reports whether [KafkaAwaitOpen] is true.
func (l *Log) AwaitsOpenTransactions() bool {
	return strings.EqualFold(l.kafkaConfig(KafkaAwaitOpen), "true")
}
