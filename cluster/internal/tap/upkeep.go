// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"strings"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// A processor keeps its locks, members and checkpoints in its state cache, under reserved keys. A request that
// names only such keys is upkeep, and so is the copy of its position to a cursor. Upkeep recurs on a timer, so
// it would shift the number of each commit.
//
// A commit without a state looks like upkeep too. The writes of its effects follow it, and get the faults.

func isUnreserved(key []byte) bool { return !batch.IsReserved(key) }

// processorOf returns the reader of the processor that a reserved key belongs to, if that is a member's key.
// Otherwise it returns the zero value.
func processorOf(key []byte) Reader {
	name, _, isMember := strings.Cut(strings.TrimPrefix(string(key), batch.ProcessorPrefix), "/member/")
	if !isMember {
		return Reader{}
	}
	return Reader{Kind: control.ConsumerProcessor, Name: name}
}
