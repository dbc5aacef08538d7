// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// TrimPoint is the new start of a stream. See [TrimBeforeOffset], [TrimBeforeOffsets] and [TrimBeforeTime].
type TrimPoint struct {
	kind    wire.StartKind
	time    uint64            // in Unix microseconds, if kind is StartTime
	offsets map[uint32]uint64 // by shard, if kind is StartOffset
	shards  []uint32          // nil: all of them
}

// in returns the point's offset or time in a shard.
func (p TrimPoint) in(shard uint32) uint64 {
	if p.kind == wire.StartTime {
		return p.time
	}
	return p.offsets[shard]
}

// TrimBeforeOffset deletes the records before offset in one shard. [Offsets.Latest] deletes all
// records, and a higher offset fails with [ErrOutOfRange].
func TrimBeforeOffset(shard uint32, offset uint64) TrimPoint {
	return TrimBeforeOffsets(map[uint32]uint64{shard: offset})
}

// TrimBeforeOffsets is like [TrimBeforeOffset] for several shards. An empty map fails with [ErrBadRequest].
func TrimBeforeOffsets(byShard map[uint32]uint64) TrimPoint {
	shards := slices.AppendSeq([]uint32{}, maps.Keys(byShard)) // never nil, which would select all shards
	slices.Sort(shards)
	return TrimPoint{kind: wire.StartOffset, offsets: maps.Clone(byShard), shards: shards}
}

// TrimBeforeTime deletes the batches appended before t, by the broker's clock, in the given shards
// or in all. A time more than a minute ahead of that clock fails with [ErrBadRequest]. So does a list of
// shards that is empty but not nil.
func TrimBeforeTime(t time.Time, shards ...uint32) TrimPoint {
	return TrimPoint{kind: wire.StartTime, time: uint64(t.UnixMicro()), shards: slices.Clone(shards)}
}

// Trimmed is a shard's first offset after a trim.
type Trimmed struct {
	Shard    uint32
	Earliest uint64
}

// Trim permanently deletes the records before a point. It requires the manage grant. It returns
// each shard's new start once the trim is as durable as the stream's records. A start never moves
// back, and offsets are never reused. Readers before the new start get [ErrOutOfRange] or a
// [GapRetention] gap; see [SkipLost].
//
// Trim is idempotent, and retries until ctx ends or for [DefaultRequestTimeout]. After an error,
// the returned shards are trimmed. With class [Unknown], the others may be too.
func (c *Client) Trim(ctx context.Context, stream string, before TrimPoint) ([]Trimmed, error) {
	if before.shards != nil && len(before.shards) == 0 {
		return nil, code.New(code.BadRequest, "trim %s: the list of shards is empty; omit it to trim all shards", stream)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	info, err := c.lookup(ctx, stream)
	if err != nil {
		return nil, err
	}
	shards := before.shards
	if len(shards) == 0 {
		shards = firstShards(len(info.Shards))
	}
	starts, errs := make([]wire.Trimmed, len(shards)), make([]*Error, len(shards))
	err = changeShards(shards, func(i int) *Error {
		errs[i] = c.caller.call(ctx, &wire.Trim{Log: info.Log, Shard: shards[i], Kind: before.kind, At: before.in(shards[i])}, &starts[i])
		return errs[i].InLog(stream)
	})
	done := make([]Trimmed, 0, len(shards))
	for i, s := range shards {
		if errs[i] == nil {
			done = append(done, Trimmed{Shard: s, Earliest: starts[i].Earliest})
		} else if errs[i].Class != Fatal {
			err = err.WithClass(Unknown) // an earlier attempt may have succeeded
		}
	}
	return done, orNil(err)
}
