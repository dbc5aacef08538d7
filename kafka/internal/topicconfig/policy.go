// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"slices"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
)

// Policy is a topic's cleanup.policy.
type Policy struct {
	Compact bool // only the newest record of each key is kept
	Delete  bool // the retention applies, and records may be deleted on request
}

// PolicyOf returns the policy of a log.
func PolicyOf(l *control.Log) Policy { return parsePolicy(policyText(l)) }

func parsePolicy(text string) Policy {
	words := splitList(text)
	return Policy{Compact: slices.Contains(words, "compact"), Delete: slices.Contains(words, "delete")}
}

func storedPolicy(l *control.Log) (text string, stored bool) {
	for name, text := range control.KafkaConfigsOf(l.KafkaConfigs) {
		if name == cleanupPolicy {
			return text, true
		}
	}
	return "", false
}

// policyText returns the stored policy, unless the log's settings contradict it.
func policyText(l *control.Log) string {
	compacts := l.Keep == control.KeepNewest
	deletes := l.KafkaRetention() > 0 || l.MaxAge > 0 || l.MaxBytes > 0
	text, stored := storedPolicy(l)
	switch p := parsePolicy(text); {
	case stored && p.Compact == compacts && (p.Delete || !deletes):
		return text
	case !compacts:
		return "delete"
	case deletes:
		return "compact,delete"
	}
	return "compact"
}

func (o Overrides) policy() Policy {
	if text, ok := o[cleanupPolicy]; ok {
		return parsePolicy(text)
	}
	return Policy{Delete: true}
}

// setCompaction makes l compact its records if the policy asks for that.
func setCompaction(l *control.Log, p Policy) *errcode.Error {
	switch compacts := l.Keep == control.KeepNewest; {
	case compacts == p.Compact:
		return nil
	case compacts:
		return invalid("%s must keep compact: the replaced records are gone, so create a new topic instead", cleanupPolicy)
	case l.Keep != control.KeepAll:
		return invalid("%s cannot become compact: the topic is a queue, which deletes settled records", cleanupPolicy)
	case l.FirstShards != 0:
		return errcode.New(errcode.PolicyViolation, "%s cannot become compact: partitions were added, so a key may have a value in several", cleanupPolicy)
	case l.OnFull == control.OnFullDropOldest:
		return invalid("%s cannot become compact while the log's on_full setting is %q, which would drop keys", cleanupPolicy, l.OnFull)
	case l.Shards > 1 && l.Partitioner != control.PartitionerMurmur2:
		return invalid("%s cannot become compact: the log places keys by XXH64, unlike Kafka's clients, so create a new topic instead", cleanupPolicy)
	}
	l.Keep, l.MaxKeys = control.KeepNewest, control.DefaultMaxKeys
	return nil
}
