// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"math"
	"strconv"

	"margay.dev/wire/control"
)

// ProduceRules holds the configs that the listener enforces on each produced batch. A limit that the
// topic does not set is [math.MaxInt64].
type ProduceRules struct {
	// MaxBytes limits the size of a batch as its producer sent it.
	MaxBytes int64
	// MaxBefore and MaxAfter limit how many milliseconds a timestamp may be from the broker's time.
	MaxBefore, MaxAfter int64
}

// ProduceRulesOf returns the rules of a log's topic. It does not allocate.
func ProduceRulesOf(l *control.Log) ProduceRules {
	const none = math.MaxInt64
	rules := ProduceRules{MaxBytes: none, MaxBefore: none, MaxAfter: none}
	difference := int64(none)
	for name, text := range control.KafkaConfigsOf(l.KafkaConfigs) {
		switch name {
		case maxMessageBytes:
			rules.MaxBytes = parseLimit(text)
		case timestampBefore:
			rules.MaxBefore = parseLimit(text)
		case timestampAfter:
			rules.MaxAfter = parseLimit(text)
		case timestampDifference:
			difference = parseLimit(text)
		}
	}
	if rules.MaxBefore == none {
		rules.MaxBefore = difference
	}
	if rules.MaxAfter == none {
		rules.MaxAfter = difference
	}
	return rules
}

// parseLimit ignores an invalid value, as [Table.Overrides] does.
func parseLimit(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return math.MaxInt64
	}
	return n
}
