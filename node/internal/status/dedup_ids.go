// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"

	"margay.dev/wire/control"
)

// dedupWarnings reports the number of shards whose dedup ids are near their limit.
func dedupWarnings(node string, crowded int64) []control.StatusWarning {
	if crowded == 0 {
		return nil
	}
	reason := fmt.Sprintf("%s is about to refuse new dedup ids in %d of its shards, which its log names: "+
		"raise their max_dedup_ids, or shorten their dedup_window", node, crowded)
	return []control.StatusWarning{{Name: "dedup_ids", Reason: reason}}
}
