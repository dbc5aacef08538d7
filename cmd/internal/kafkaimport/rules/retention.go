// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"strconv"
	"strings"
)

// The topic configs that decide which records a topic keeps.
const (
	CleanupPolicy  = "cleanup.policy"
	RetentionBytes = "retention.bytes"
	RetentionMs    = "retention.ms"
)

// NoLimit is the value of a retention that deletes nothing.
const NoLimit = "-1"

// AtCutOver returns the cleanup policy and the retention that a copy gets at its cut-over. The operator's chosen
// configs replace the source's. source is nil if it is lost. A config that neither has is left out.
func AtCutOver(source, chosen map[string]string) map[string]string {
	final := map[string]string{}
	take := func(from map[string]string) {
		for _, name := range []string{CleanupPolicy, RetentionBytes, RetentionMs} {
			if value, found := from[name]; found {
				final[name] = value
			}
		}
	}
	take(source)
	// A compacted source ignores its retention. Under the chosen policy, that would delete what the source keeps.
	if policy, known := source[CleanupPolicy]; known && !deletes(policy) && deletes(chosen[CleanupPolicy]) {
		final[RetentionBytes], final[RetentionMs] = NoLimit, NoLimit
	}
	take(chosen)
	return final
}

func deletes(policy string) bool { return strings.Contains(policy, "delete") }

// LimitsSize reports whether the given values of cleanup.policy and retention.bytes delete records by size.
func LimitsSize(policy, retentionBytes string) bool {
	limit, err := strconv.ParseInt(retentionBytes, 10, 64)
	return err == nil && limit >= 0 && deletes(policy) && !strings.Contains(policy, "compact")
}

// KeepingAll returns a value of retention.bytes that deletes nothing from partitions of up to largest bytes. That is
// the wanted one if it suffices. Margay may need several times the source's space for the same records.
func KeepingAll(wanted string, largest int64) string {
	const unit = 1 << 20
	if limit, _ := strconv.ParseInt(wanted, 10, 64); largest <= limit { // [LimitsSize] has parsed it
		return wanted
	}
	return strconv.FormatInt((largest+unit-1)/unit*unit, 10)
}
