// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"

	"margay.dev/wire/control"
)

const (
	warningKeyMemory = "key_memory"
	// keyMemoryPercent is the use from which the status warns. A cache whose keys expire hovers around the
	// limit, and a warning that came and went would be missed.
	keyMemoryPercent = 95
)

// keyMemoryWarnings reports key indexes that are at or near their limit, in bytes. A failed check would
// change the exit code of `margay status`, and hold up a rolling upgrade.
func keyMemoryWarnings(node string, used, limit int64) []control.StatusWarning {
	if limit == 0 || used < limit/100*keyMemoryPercent {
		return nil
	}
	state := "is about to refuse"
	if used > limit {
		state = "refuses"
	}
	reason := fmt.Sprintf("%s %s new keys, because its key indexes use %d%% of storage.key_memory (%d bytes): "+
		"delete keys, or raise that setting, or limits.memory if it has its default", node, state, used*100/limit, limit)
	return []control.StatusWarning{{Name: warningKeyMemory, Reason: reason}}
}
