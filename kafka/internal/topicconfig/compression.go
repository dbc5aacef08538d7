// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"strings"

	"margay.dev/kafka/internal/codec"
	"margay.dev/wire/control"
)

// CompressionOf returns the rule of a log's topic. It ignores an invalid value, as [Table.Overrides] does.
func CompressionOf(l *control.Log) (rule codec.Rule) {
	for name, text := range control.KafkaConfigsOf(l.KafkaConfigs) {
		switch name {
		case compressionType:
			rule.Codec = codec.Parse(text)
			rule.Fixed = rule.Codec != codec.None || text == "uncompressed"
		case consumerCodecs:
			rule.Declared = parseCodecs(text)
		}
	}
	return rule
}

func parseCodecs(list string) (all codec.Set) {
	for name := range strings.SplitSeq(list, ",") {
		c := codec.Parse(strings.TrimSpace(name))
		if c == codec.None {
			return 0
		}
		all |= codec.SetOf(c)
	}
	return all
}
