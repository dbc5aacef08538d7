// SPDX-License-Identifier: Apache-2.0

// Package shardkeys maintains the key indexes of a broker's shards. A [State] builds a leader's index
// from the log, counts its memory and writes its snapshots. A [Standby] keeps a follower's index up to
// date, so that a promotion need not read the whole log.
package shardkeys

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/code"
)

// touchInterval is how often reads tell the core that its on-demand index is still in use.
const touchInterval = time.Minute

// State builds a shard's key index, counts its memory and writes its snapshots. The index itself
// belongs to the core. Only the shard's loop may call the methods, except [State.Index] and
// [State.Trim].
type State struct {
	Config    *shard.Config
	Options   *storage.Options // the log's options; the snapshot is stored in its directory
	Log       *shardlog.Log
	View      *atomic.Pointer[shard.View]
	Inbox     shardloop.Inbox
	Tasks     *shardloop.Tasks
	Memory    *hot.KeyMemory
	Logger    *slog.Logger
	SaveEvery int64   // minimum log bytes between two snapshots
	Warm      Standby // index from the replica's time as a follower; the first build takes it

	bytes int64        // size of the core's index, as counted in Memory
	full  bool         // the core accepts no new keys
	asked atomic.Int64 // when the core was last told that its index is in use (us)

	unsaved int64       // log bytes since the last snapshot
	saving  atomic.Bool // a snapshot is being written
}

// TooMany returns the error for a key index that does not fit in the node's memory limit.
func TooMany(memory *hot.KeyMemory) *code.Error {
	return code.New(code.TooMany, "key indexes have reached the node's limit of %d bytes (storage.key_memory); raise that, or "+
		"limits.memory if it has its default", memory.Limit()).
		With(code.DetailLimit, uint64(memory.Limit())).Retry(time.Second)
}

// Build builds a key index in the background, so that publishes do not wait while a large log
// is read. The core then adds the batches that committed meanwhile.
func (k *State) Build(b *shard.BuildKeys) {
	k.Tasks.Start(func() {
		if k.Tasks.Closing() {
			return
		}
		began := k.Log.Clock()
		counted, err := k.read(b)
		if err != nil && err.Code != code.Opening {
			k.Logger.Error("building the key index failed", "error", err)
		} else if took := k.Log.Clock().Sub(began); took > time.Second {
			k.Logger.Info("built the key index", "keys", b.Index.Len(), "took", took)
		}
		k.Memory.Release(counted) // the core's index is counted from here on
		k.Tasks.Post(shard.KeysBuilt{Build: b, Err: err}, shardloop.Discard{})
	})
}

// read fills the index from its snapshot and the batches after it. It returns the bytes that it has
// counted in the key memory, even after an error.
func (k *State) read(b *shard.BuildKeys) (counted int64, _ *code.Error) {
	job := k.Log.Job(historypool.Upkeep)
	defer job.End()
	it := k.Log.IndexBatches(job, k.load(b), b.Until)
	for !it.Done() && !b.Full() {
		// A cache cannot serve without its index, so it refuses new keys instead.
		if k.Memory.Used() > k.Memory.Limit() && !k.Config.KeepNewest {
			return counted, TooMany(k.Memory)
		}
		if !it.Fill() {
			return counted, k.Log.IndexError(it.Err())
		}
		for x := range it.Chunk() {
			if err := b.Add(x); err != nil {
				return counted, code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
			}
		}
		k.Memory.Grow(b.Index.Bytes() - counted)
		counted = b.Index.Bytes()
	}
	return counted, nil
}

// Count records the size of the core's index, and enforces the node's memory limit for key indexes.
// If the core must drop an on-demand index, or a cache must begin or cease to refuse new keys, it
// returns the event for that.
func (k *State) Count(bytes int64) (limit shard.KeyRoom, changed bool) {
	grown := bytes - k.bytes
	if grown == 0 && !k.full { // a full cache keeps looking, because another index may have shrunk
		return limit, false
	}
	k.bytes = bytes
	over := k.Memory.Grow(grown) > k.Memory.Limit()
	switch {
	case k.Config.KeepNewest && over != k.full:
		k.full = over
	case !k.Config.KeepNewest && over && grown > 0: // a queue keeps its relocated messages, so the caller counts again
	default:
		return limit, false
	}
	if over {
		limit.Err = TooMany(k.Memory)
	}
	return limit, true
}

// Release stops counting the core's index.
func (k *State) Release() {
	k.Memory.Release(k.bytes)
	k.bytes = 0
}

// touch reports whether the core must be told that its on-demand index is still in use. It returns
// true to one caller per touchInterval, so that other reads need not wait for the loop.
func (k *State) touch(now int64) (due bool) {
	was := k.asked.Load()
	return now-was >= touchInterval.Microseconds() && k.asked.CompareAndSwap(was, now)
}

// ToStandby returns the index of a closed leader, for its replica to keep up to date.
func (k *State) ToStandby(v *shard.View) Standby {
	if k.Config.KeepNewest && v.Keys != nil {
		return Standby{Index: v.Keys, Next: v.Mark}
	}
	return k.Warm
}

// Index returns the index of each key's newest committed record. Call it for every read, because an
// unused on-demand index is dropped. While the index is being built, the error is [code.Opening].
// now is the shard's time (us).
func (k *State) Index(ctx context.Context, now int64) (*keyindex.Index, *code.Error) {
	if x := k.View.Load().Keys; x != nil {
		if k.Config.KeepNewest { // a cache never drops its index
			return x, nil
		}
		if due := k.touch(now); !due {
			return x, nil
		}
	}
	if _, err := shardloop.Do(ctx, k.Inbox, func(to any) shard.Event { return shard.WantKeys{To: to} }); err != nil {
		return nil, code.From(err)
	}
	if x := k.View.Load().Keys; x != nil {
		return x, nil
	}
	return nil, code.New(code.Opening, "the shard is building its key index").Retry(20 * time.Millisecond)
}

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
