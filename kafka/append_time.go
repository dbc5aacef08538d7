// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The broker accepts start times only from the year 2000 to a day from now.
const (
	earliestMillis = 946_684_800_000
	latestAhead    = 23 * time.Hour
)

// findTime returns the offset and time of the first batch that was appended at or after a time. If
// there is none, both are -1. Times are in Unix milliseconds.
func (n *native) findTime(ctx context.Context, shard control.ShardRef, millis int64) (offset, appended int64, err error) {
	if millis > time.Now().Add(latestAhead).UnixMilli() {
		return -1, -1, nil
	}
	wake := make(chan struct{}, 1)
	start := wire.Start{Shard: shard.Shard, Kind: wire.StartTime, At: uint64(max(millis, earliestMillis)) * 1000}
	sub, err := n.subscribe(ctx, &wire.Subscribe{Log: shard.Log, Shards: []wire.Start{start}, UntilMark: true}, new(fetchMemory), wake)
	if err != nil {
		return -1, -1, err
	}
	defer sub.close()
	for sub.started.Offset < sub.started.Latest {
		f, ok, ended := sub.take()
		switch {
		case ended && sub.finished:
			return -1, -1, nil
		case ended:
			return -1, -1, code.New(code.Unavailable, "the search was interrupted")
		case !ok:
			select {
			case <-wake:
			case <-ctx.Done():
				return -1, -1, ctx.Err()
			}
		case f.header.Type == wire.TypeDeliver || f.header.Type == wire.TypeDeliverSlice:
			defer f.release()
			base, micros, err := firstBatch(f)
			if err != nil {
				return -1, -1, err
			}
			return int64(max(base, sub.started.Offset)), micros / 1000, nil
		}
	}
	return -1, -1, nil
}

// firstBatch returns the base offset and append time of the first batch or slice of a delivery.
func firstBatch(f frame) (offset uint64, appended int64, err error) {
	if len(f.body) < wire.DeliverHead {
		return 0, 0, errors.New("read subscription: the delivery is truncated")
	}
	if f.header.Type == wire.TypeDeliverSlice {
		s, err := batch.CheckSlice(f.body[wire.DeliverHead:])
		if err != nil {
			return 0, 0, err
		}
		return s.BaseOffset(), s.AppendTime(), nil
	}
	b, err := batch.CheckStored(f.body[wire.DeliverHead:])
	if err != nil {
		return 0, 0, err
	}
	return b.BaseOffset(), b.AppendTime(), nil
}
