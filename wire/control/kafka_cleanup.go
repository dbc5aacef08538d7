// SPDX-License-Identifier: Apache-2.0

package control

import (
	"strconv"
	"strings"
	"time"
)

// KafkaExpireUnknown is the topic config that decides whether the retention of a compacted topic expires
// the records whose origin is not stored. It is "true" or "false". If it is not set, they stay and the
// status reports them.
const KafkaExpireUnknown = "margay.expire.unknown.origin"

// ExpiresUnknownOrigin returns the value of [KafkaExpireUnknown], and whether it is set.
func (l *Log) ExpiresUnknownOrigin() (expires, set bool) {
	value := l.kafkaConfig(KafkaExpireUnknown)
	return value == "true", value == "true" || value == "false"
}

// HasCompactPolicy reports whether a cleanup policy with "compact" was stored through Kafka.
func (l *Log) HasCompactPolicy() bool {
	return strings.Contains(l.kafkaConfig("cleanup.policy"), "compact")
}

// IsKafkaTopic reports whether a cache is known to be a Kafka topic: it has a Kafka name, or a cleanup
// policy that was stored through Kafka.
func (l *Log) IsKafkaTopic() bool {
	return l.KafkaName != "" || l.kafkaConfig("cleanup.policy") != ""
}

// HasDeletePolicy reports whether the cleanup policy "compact,delete" was stored through Kafka. Only
// that decision makes a cache's TTL the retention of Kafka's records from before it had one. A policy
// without "compact" does not count, because it was stored before the log became a cache.
func (l *Log) HasDeletePolicy() bool {
	policy := l.kafkaConfig("cleanup.policy")
	return strings.Contains(policy, "compact") && strings.Contains(policy, "delete")
}

// KafkaRetention returns how long a cache keeps the records of Kafka clients, or zero if there is no
// limit. That is its TTL, unless the cleanup policy "compact" alone was stored through Kafka.
func (l *Log) KafkaRetention() time.Duration {
	if l.TTL == 0 || l.HasCompactPolicy() && !l.HasDeletePolicy() {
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
