// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/hot"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/code"
)

const (
	keysChunk    = 1 << 20 // size of one read
	keysParallel = 2       // concurrent reads across all shards
	keysTouch    = time.Minute

	defaultKeyBytes = 1 << 30
)

// keyState builds a shard's key index, counts its memory and writes its snapshots. The index itself
// belongs to the core. The shard's loop owns the fields that change and are not atomic.
type keyState struct {
	cfg       *shard.Config
	opts      *storage.Options // of the log, beside which the snapshot is stored
	log       *shardLog
	tasks     *tasks
	memory    *hot.KeyMemory
	logger    *slog.Logger
	saveEvery int64 // see Config.SaveKeys

	bytes int64        // of the core's index, as counted in memory
	full  bool         // the core accepts no new keys
	asked atomic.Int64 // when the core was last told that its index is in use (us)
	warm  standby      // the follower's index; the first build takes it

	unsaved int64 // log bytes since the last snapshot
	saving  atomic.Bool
}

func tooManyKeys(memory *hot.KeyMemory) *code.Error {
	return code.New(code.TooMany, "key indexes have reached the node's limit of %d bytes (storage.key_memory)", memory.Limit()).
		With(code.DetailLimit, uint64(memory.Limit())).Retry(time.Second)
}

// build builds a key index in the background, so that publishes do not wait while a large log
// is read. The core then adds the batches that committed meanwhile.
func (k *keyState) build(b *shard.BuildKeys) {
	k.tasks.start(func() {
		if k.tasks.closing() {
			return
		}
		began := k.log.clock()
		counted, err := k.read(b)
		if err != nil && err.Code != code.Opening {
			k.logger.Error("building the key index failed", "error", err)
		} else if took := k.log.clock().Sub(began); took > time.Second {
			k.logger.Info("built the key index", "keys", b.Index.Len(), "took", took)
		}
		k.memory.Release(counted) // the core's index is counted from here on
		k.tasks.post(shard.KeysBuilt{Build: b, Err: err}, discard{})
	})
}

// read fills the index from its snapshot and the batches after it. It returns the bytes that it has
// counted in the key memory, even after an error.
func (k *keyState) read(b *shard.BuildKeys) (counted int64, _ *code.Error) {
	it := k.log.indexBatches(k.load(b), b.Until)
	for !it.Done() && !b.Full() {
		// A cache cannot serve without its index, so it refuses new keys instead.
		if k.memory.Used() > k.memory.Limit() && !k.cfg.KeepNewest {
			return counted, tooManyKeys(k.memory)
		}
		if !it.Fill() {
			return counted, k.log.indexError(it.Err())
		}
		for x := range it.Chunk() {
			if err := b.Add(x); err != nil {
				return counted, code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
			}
		}
		k.memory.Grow(b.Index.Bytes() - counted)
		counted = b.Index.Bytes()
	}
	return counted, nil
}

// count records the size of the core's index, and enforces the node's memory limit for key indexes.
// If the core must drop an on-demand index, or a cache must begin or cease to refuse new keys, it
// returns the event for that.
func (k *keyState) count(bytes int64) (limit shard.KeyRoom, changed bool) {
	grown := bytes - k.bytes
	if grown == 0 && !k.full { // a full cache keeps looking, because another index may have shrunk
		return limit, false
	}
	k.bytes = bytes
	over := k.memory.Grow(grown) > k.memory.Limit()
	switch {
	case k.cfg.KeepNewest && over != k.full:
		k.full = over
	case !k.cfg.KeepNewest && over && grown > 0:
		k.release()
	default:
		return limit, false
	}
	if over {
		limit.Err = tooManyKeys(k.memory)
	}
	return limit, true
}

// release stops counting the core's index.
func (k *keyState) release() {
	k.memory.Release(k.bytes)
	k.bytes = 0
}

// touch reports whether the core must be told that its on-demand index is still in use. It returns
// true to one caller per keysTouch, so that other reads need not wait for the loop.
func (k *keyState) touch(now int64) (due bool) {
	was := k.asked.Load()
	return now-was >= keysTouch.Microseconds() && k.asked.CompareAndSwap(was, now)
}

// toStandby returns the index of a closed leader, for its replica to keep up to date.
func (k *keyState) toStandby(v *shard.View) standby {
	if k.cfg.KeepNewest && v.Keys != nil {
		return standby{index: v.Keys, next: v.Mark}
	}
	return k.warm
}

// Keys returns the index of each key's newest committed record. Call it for every read, because an
// unused on-demand index is dropped. While the index is being built, the error is [code.Opening].
func (s *Shard) Keys(ctx context.Context) (*keyindex.Index, *code.Error) {
	now := s.Now()
	if x := s.View().Keys; x != nil {
		if s.cfg.KeepNewest { // a cache never drops its index
			return x, nil
		}
		if due := s.keys.touch(now); !due {
			return x, nil
		}
	}
	if _, err := s.Do(ctx, func(to any) shard.Event { return shard.WantKeys{To: to} }); err != nil {
		return nil, code.From(err)
	}
	if x := s.View().Keys; x != nil {
		return x, nil
	}
	return nil, code.New(code.Opening, "the shard is building its key index").Retry(20 * time.Millisecond)
}
