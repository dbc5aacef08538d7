// SPDX-License-Identifier: Apache-2.0

package shardkeys

import (
	"context"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
)

// A publish waits while the core deletes the keys of one page of [State.Trim], so a page is bounded.
const (
	trimKeysVisited = 1024
	trimKeysBytes   = 256 << 10 // total size of the keys; the last key may exceed it
)

// Trim deletes a cache's records below offset, and the keys whose values those are; see
// [shard.TrimKeys]. It returns the log's new first offset. now is the shard's time (us).
func (k *State) Trim(ctx context.Context, offset uint64, now int64) (earliest uint64, err error) {
	if v := k.View.Load(); offset > v.Ceiling { // the walk would miss records that commit meanwhile
		return 0, v.OutOfRange(offset)
	}
	index, refused := k.Index(ctx, now)
	if refused != nil {
		return 0, refused
	}
	var after string
	for begun, last := false, false; !last; begun = true {
		page := &shard.TrimKeys{Offset: offset, Last: true}
		visited, size := 0, 0
		index.Ascend("", after, begun, func(key string, e keyindex.Entry) bool {
			if visited == trimKeysVisited || size >= trimKeysBytes {
				page.Last = false
				return false
			}
			visited++
			after = key
			if e.Offset < offset {
				page.Keys = append(page.Keys, []byte(key))
				size += len(key)
			}
			return true
		})
		last = page.Last
		if len(page.Keys) == 0 && !last {
			continue
		}
		_, err := shardloop.Do(ctx, k.Inbox, func(to any) shard.Event {
			page.To = to
			return page
		})
		if err != nil {
			return 0, err
		}
	}
	return max(k.View.Load().Earliest, offset), nil
}
