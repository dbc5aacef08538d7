// SPDX-License-Identifier: Apache-2.0

package control

import (
	"strconv"
	"strings"
	"time"
)

// IsKafkaTopic reports whether a cache is known to be a Kafka topic: it has a Kafka name, or a cleanup
// policy that was stored through Kafka.
func (l *Log) IsKafkaTopic() bool {
	return l.KafkaName != "" || l.kafkaConfig("cleanup.policy") != ""
}

// HasDeletePolicy reports whether the cleanup policy "compact,delete" was stored through Kafka. Only
// that decision makes a cache's TTL the retention of records that are not marked as Kafka's. A policy
// without "compact" does not count, because it was stored before the log became a cache.
func (l *Log) HasDeletePolicy() bool {
	policy := l.kafkaConfig("cleanup.policy")
	return strings.Contains(policy, "compact") && strings.Contains(policy, "delete")
}

// KafkaRetention returns how long a cache keeps the records of Kafka clients, or zero if there is no
// limit. That is its TTL, unless the cleanup policy "compact" alone was stored through Kafka.
func (l *Log) KafkaRetention() time.Duration {
	if l.TTL == 0 || strings.Contains(l.kafkaConfig("cleanup.policy"), "compact") && !l.HasDeletePolicy() {
		return 0
	}
	return l.TTL
}

// MaxCompactionLag returns the time after which a replaced record is compacted, however little
// space that frees. It is zero if there is no limit.
func (l *Log) MaxCompactionLag() time.Duration {
	millis, err := strconv.ParseInt(l.kafkaConfig("max.compaction.lag.ms"), 10, 64)
	if err != nil || millis <= 0 || millis > MaxTTL.Milliseconds() {
		return 0
	}
	return time.Duration(millis) * time.Millisecond
}

// kafkaConfig returns the value of one of the KafkaConfigs, or "".
func (l *Log) kafkaConfig(name string) string {
	for have, value := range KafkaConfigsOf(l.KafkaConfigs) {
		if have == name {
			return value
		}
	}
	return ""
}
