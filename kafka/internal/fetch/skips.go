// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// This file keeps the offsets that a restore or a promotion has skipped from being out of range. Most
// consumers reset to the end after OFFSET_OUT_OF_RANGE, so they would miss the records after the skip.

// restoreSkips is what a reader knows of the skips after its position. It is zero if there are none.
type restoreSkips struct {
	end   uint64     // the offset at which the newest skip ends; see [margay.dev/wire/control.Log.SkipTo]
	holes wire.Holes // the shard's offsets without a record
}

// skipsAfter asks the shard only if the topic has a skip that ends at or after the offset.
func (fr *Fetcher) skipsAfter(ctx context.Context, t catalog.Topic, shard uint32, offset uint64) (restoreSkips, error) {
	if t.SkipTo == 0 || offset > t.SkipTo {
		return restoreSkips{}, nil
	}
	skips := restoreSkips{end: t.SkipTo}
	err := fr.user.Link.Control.Call(ctx, &wire.HoleList{Log: t.ID, Shard: shard}, &skips.holes)
	return skips, err
}

// checkSkipped refuses a fetch after lost records while the shard, which ends at latest, has yet to commit the
// skip over them. The broker accepts an offset before a deleted skip, as it does for any reader.
func (s *restoreSkips) checkSkipped(offset, latest uint64) error {
	if latest < offset && offset <= s.end {
		return code.New(code.Unavailable, "the shard has not skipped the offsets of its lost records yet")
	}
	return nil
}
