// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"math"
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

// KeepingAll returns the value of retention.bytes for a partition whose records take inMargay bytes, and inSource
// bytes in the source. That value deletes none of them, and leaves new records the space that the wanted one leaves
// in the source, to within a MiB. Margay may need several times the source's space for the same records.
func KeepingAll(wanted string, inMargay, inSource int64) string {
	const unit = 1 << 20
	limit, _ := strconv.ParseInt(wanted, 10, 64) // [LimitsSize] has parsed it
	needed := inMargay
	// Nearly every copy is a little larger, which is no reason to change its config.
	if growth := inMargay - inSource; growth >= unit && limit < math.MaxInt64/2 {
		needed = max(needed, limit+growth)
	}
	if needed <= limit {
		return wanted
	}
	return strconv.FormatInt((needed+unit-1)/unit*unit, 10)
}
