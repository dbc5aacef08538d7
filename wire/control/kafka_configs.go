// SPDX-License-Identifier: Apache-2.0

package control

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// MaxKafkaConfigs limits the length of Log.KafkaConfigs in bytes, because every broker holds every
// log's entry in memory.
const MaxKafkaConfigs = 4096

// FormatKafkaConfigs returns the value of Log.KafkaConfigs for a set of topic configs: name=value
// pairs in order of name, separated by semicolons. It is a string so that a [Log] is comparable.
// Names must contain neither "=" nor ";", and values no ";".
func FormatKafkaConfigs(configs map[string]string) string {
	pairs := make([]string, 0, len(configs))
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		pairs = append(pairs, name+"="+configs[name])
	}
	return strings.Join(pairs, ";")
}

// KafkaConfigsOf yields the names and values in a result of [FormatKafkaConfigs].
func KafkaConfigsOf(text string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := text; rest != ""; {
			var pair string
			pair, rest, _ = strings.Cut(rest, ";")
			name, value, _ := strings.Cut(pair, "=")
			if !yield(name, value) {
				return
			}
		}
	}
}

// kafkaConfigs checks the format only. The Kafka listener judges the names and values.
func (ps *problems) kafkaConfigs(text string) {
	if len(text) > MaxKafkaConfigs {
		ps.add("kafka_configs", "%d bytes are above the maximum of %d", len(text), MaxKafkaConfigs)
		return
	}
	configs := maps.Collect(KafkaConfigsOf(text))
	_, unnamed := configs[""]
	unprintable := strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' })
	if unnamed || unprintable || FormatKafkaConfigs(configs) != text {
		ps.add("kafka_configs", "%.100q is not a list of name=value pairs in printable ASCII, in order of name and separated by semicolons", text)
	}
}
