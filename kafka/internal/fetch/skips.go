// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"margay.dev/kafka/internal/catalog"
	"margay.dev/wire/code"
)

// This file keeps the offsets that a restore or a promotion has skipped from being out of range. Most
// consumers reset to the end after OFFSET_OUT_OF_RANGE, so they would miss the records after the skip.

// checkSkipped refuses a fetch after lost records while the shard, which ends at latest, has yet to commit the
// skip over them. The broker accepts an offset before a deleted skip, as it does for any reader.
func checkSkipped(t catalog.Topic, offset, latest uint64) error {
	if latest < offset && offset <= t.SkipTo {
		return code.New(code.Unavailable, "the shard has not skipped the offsets of its lost records yet")
	}
	return nil
}
