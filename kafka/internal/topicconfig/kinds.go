// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/control"
)

// kind is the syntax of a config's values.
type kind struct {
	typ  kmsg.ConfigType
	want string // describes the valid values
	// canonical returns a value without surrounding spaces as Kafka describes it, and whether it is
	// valid. A valid value has no semicolon, which Log.KafkaConfigs could not hold.
	canonical func(string) (string, bool)
}

func number(typ kmsg.ConfigType, least, most int64) kind {
	want := fmt.Sprintf("a whole number from %d to %d", least, most)
	return kind{typ, want, func(text string) (string, bool) {
		n, err := strconv.ParseInt(text, 10, 64)
		return format(n), err == nil && n >= least && n <= most
	}}
}

func long(least int64) kind { return number(kmsg.ConfigTypeLong, least, math.MaxInt64) }

func integer(least int64) kind { return number(kmsg.ConfigTypeInt, least, math.MaxInt32) }

func gzipLevel() kind {
	levels := number(kmsg.ConfigTypeInt, -1, 9)
	return kind{levels.typ, "a level from 1 to 9, or -1", func(text string) (string, bool) {
		text, ok := levels.canonical(text)
		return text, ok && text != "0"
	}}
}

func ratio() kind {
	return kind{kmsg.ConfigTypeDouble, "a number from 0 to 1", func(text string) (string, bool) {
		n, err := strconv.ParseFloat(text, 64)
		return text, err == nil && n >= 0 && n <= 1
	}}
}

func boolean() kind {
	return kind{kmsg.ConfigTypeBoolean, "true or false", func(text string) (string, bool) {
		text = strings.ToLower(text)
		return text, text == "true" || text == "false"
	}}
}

func oneOf(words ...string) kind {
	return kind{kmsg.ConfigTypeString, "one of " + strings.Join(words, ", "), func(text string) (string, bool) {
		return text, slices.Contains(words, text)
	}}
}

func release() kind {
	pattern := regexp.MustCompile(`^\d+(\.\d+){1,3}(-IV\d+)?$`)
	return kind{kmsg.ConfigTypeString, "a release of Kafka, such as 3.0-IV1", func(text string) (string, bool) {
		return text, pattern.MatchString(text)
	}}
}

func source() kind {
	return kind{kmsg.ConfigTypeString, control.ImportSourceRule, func(text string) (string, bool) {
		return text, control.ValidImportSource(text)
	}}
}

func listOf(words ...string) kind {
	last := len(words) - 1
	want := "a list of " + strings.Join(words[:last], ", ") + " and " + words[last]
	return kind{kmsg.ConfigTypeList, want, func(text string) (string, bool) {
		items := splitList(text)
		unknown := slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(words, item) })
		return strings.Join(items, ","), !unknown
	}}
}

func replicaList() kind {
	pattern := regexp.MustCompile(`^(\*|(\d+:\d+)?(,(\d+:\d+)?)*)$`)
	return kind{kmsg.ConfigTypeList, "a list of PARTITION:BROKER, or *", func(text string) (string, bool) {
		text = strings.Join(splitList(text), ",")
		return text, pattern.MatchString(text)
	}}
}

func splitList(text string) []string {
	if strings.TrimSpace(text) == "" {
		return nil
	}
	items := strings.Split(text, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

func format(n int64) string { return strconv.FormatInt(n, 10) }

// formatLimit formats a limit of which zero means none.
func formatLimit(n int64) string {
	if n == 0 {
		return "-1"
	}
	return format(n)
}

// parse reads a number that its kind has accepted, or the empty string as zero.
func parse(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // an error yields zero
	return n
}
