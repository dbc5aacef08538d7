// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"time"

	"margay.dev/kafka/internal/memory"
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

// FindTime returns the offset and time of the first batch that was appended at or after a time. If
// there is none, both are -1. Times are in Unix milliseconds.
func (n *Conn) FindTime(ctx context.Context, shard control.ShardRef, millis int64) (offset, appended int64, err error) {
	if millis > time.Now().Add(latestAhead).UnixMilli() {
		return -1, -1, nil
	}
	wake := make(chan struct{}, 1)
	start := wire.Start{Shard: shard.Shard, Kind: wire.StartTime, At: uint64(max(millis, earliestMillis)) * 1000}
	sub, err := n.Subscribe(ctx, &wire.Subscribe{Log: shard.Log, Shards: []wire.Start{start}, UntilMark: true}, new(memory.Fetch), wake)
	if err != nil {
		return -1, -1, err
	}
	defer sub.Close()
	for sub.Started.Offset < sub.Started.Latest {
		f, ok, ended := sub.Take()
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
		case f.Header.Type == wire.TypeDeliver || f.Header.Type == wire.TypeDeliverSlice:
			defer f.Release()
			base, micros, err := firstBatch(f)
			if err != nil {
				return -1, -1, err
			}
			return int64(max(base, sub.Started.Offset)), micros / 1000, nil
		}
	}
	return -1, -1, nil
}

// firstBatch returns the base offset and append time of the first batch or slice of a delivery.
func firstBatch(f Frame) (offset uint64, appended int64, err error) {
	if len(f.Body) < wire.DeliverHead {
		return 0, 0, errors.New("read subscription: the delivery is truncated")
	}
	if f.Header.Type == wire.TypeDeliverSlice {
		s, err := batch.CheckSlice(f.Body[wire.DeliverHead:])
		if err != nil {
			return 0, 0, err
		}
		return s.BaseOffset(), s.AppendTime(), nil
	}
	b, err := batch.CheckStored(f.Body[wire.DeliverHead:])
	if err != nil {
		return 0, 0, err
	}
	return b.BaseOffset(), b.AppendTime(), nil
}
