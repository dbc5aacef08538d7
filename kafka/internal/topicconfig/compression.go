// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"strconv"
	"strings"

	"margay.dev/kafka/internal/codec"
	"margay.dev/wire/control"
)

// Kafka's default levels.
const (
	defaultGzipLevel = "-1"
	defaultLZ4Level  = "9"
	defaultZstdLevel = "3"
)

// CompressionOf returns the rule of a log's topic. It ignores an invalid value, as [Table.Overrides] does.
func CompressionOf(l *control.Log) (rule codec.Rule) {
	var levels [codec.Zstd + 1]int
	for name, text := range control.KafkaConfigsOf(l.KafkaConfigs) {
		switch name {
		case compressionType:
			rule.Codec = codec.Parse(text)
			rule.Fixed = rule.Codec != codec.None || text == "uncompressed"
		case consumerCodecs:
			rule.Declared = parseCodecs(text)
		case gzipLevelName:
			levels[codec.Gzip] = parseLevel(text, defaultGzipLevel)
		case lz4LevelName:
			levels[codec.LZ4] = parseLevel(text, defaultLZ4Level)
		case zstdLevelName:
			levels[codec.Zstd] = parseLevel(text, defaultZstdLevel)
		}
	}
	rule.Level = levels[rule.Codec]
	return rule
}

// parseLevel returns zero for the default, because tools that copy a topic set every config.
func parseLevel(text, fallback string) int {
	level, err := strconv.Atoi(text)
	if err != nil || text == fallback {
		return 0
	}
	return level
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
