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

// start returns the offset at which to subscribe for a fetch at offset, in a log with the given bounds.
func (s *restoreSkips) start(offset, earliest, latest uint64) (uint64, error) {
	switch {
	case offset > s.end:
		return offset, nil
	case offset > latest:
		// The consumer has read records that are lost, and the shard has yet to commit the skip over them.
		return 0, code.New(code.Unavailable, "the shard has not skipped the offsets of its lost records yet")
	case offset < earliest && earliest <= s.end && s.holes.Outside(offset, earliest) == 0:
		// Retention has deleted a skip, but no record that the consumer has yet to read. That is usual in a
		// quiet partition, because most clients commit only after a record.
		return earliest, nil
	}
	return offset, nil
}
