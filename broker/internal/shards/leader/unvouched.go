// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"slices"

	"margay.dev/wire/batch"
)

// noteUnvouched notes the first record that the shard appends while its log may have been deleted, so that
// the deletion spares it. It must succeed before the batches in eff are written. A memory log promises no
// durability.
func (s *Shard) noteUnvouched() error {
	if s.cfg.Memory || s.catalog.Vouched() {
		return nil
	}
	first := slices.IndexFunc(s.eff.Append, isPublished)
	if first < 0 {
		return nil
	}
	return s.catalog.NoteUnvouched(s.Ref, s.eff.Append[first].Sequence(), s.inbox.wake.MayBlock)
}

// isPublished reports whether a batch holds records that a client sent.
func isPublished(b batch.Batch) bool { return b.HasOffsets() && !b.IsExpired() || b.IsStaged() }
