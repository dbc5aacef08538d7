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

// HasDeletePolicy reports whether a cleanup policy with "delete" was stored through Kafka. Only that
// decision makes a cache's TTL the retention of records that are not marked as Kafka's.
func (l *Log) HasDeletePolicy() bool {
	return strings.Contains(l.kafkaConfig("cleanup.policy"), "delete")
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
