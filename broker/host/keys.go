// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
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
// belongs to the core. The shard's goroutine owns the fields that are not atomic.
type keyState struct {
	shard *Shard
	bytes int64        // of the core's index, as counted in the host's total
	full  bool         // the core accepts no new keys
	asked atomic.Int64 // when the core was last told that its index is in use (us)
	warm  standby      // the follower's index; the first build takes it

	unsaved int64 // log bytes since the last snapshot
	saving  atomic.Bool

	// These have their own rules for concurrent use.
	placement placementState
	newest    newestRecords
}

var errClosing = errors.New("the shard is closing")

func (h *Host) tooManyKeys() *code.Error {
	return code.New(code.TooMany, "key indexes have reached the node's limit of %d bytes (storage.key_memory)", h.cfg.KeyBytes).
		With(code.DetailLimit, uint64(h.cfg.KeyBytes)).Retry(time.Second)
}

// build builds a key index in the background, so that publishes do not wait while a large log
// is read. The core then adds the batches that committed meanwhile.
func (k *keyState) build(b *shard.BuildKeys) {
	s := k.shard
	s.host.background(&s.tasks, func() {
		select {
		case <-s.quit:
			return
		default:
		}
		var taken int64
		began := s.host.cfg.Clock()
		built := shard.KeysBuilt{Build: b, Err: k.read(b, &taken)}
		if built.Err != nil && built.Err.Code != code.Opening {
			s.host.log.Error("building the key index failed", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", built.Err)
		} else if took := s.host.cfg.Clock().Sub(began); took > time.Second {
			s.host.log.Info("built the key index", "log", s.Ref.Log, "shard", s.Ref.Shard, "keys", b.Index.Len(), "took", took)
		}
		s.host.keyMemory.Release(taken) // the core's index is counted from here on
		s.postResult(built, discard{})
	})
}

// read fills the index from its snapshot and the batches after it. It skips batches that
// retention deletes meanwhile.
func (k *keyState) read(b *shard.BuildKeys, taken *int64) *code.Error {
	s := k.shard
	it := s.indexBatches(k.load(b), b.Until)
	for !it.Done() && !b.Full() {
		if all := s.host.keyMemory.Used(); all > s.host.cfg.KeyBytes && !s.cfg.KeepNewest {
			return s.host.tooManyKeys()
		}
		if !it.Fill() {
			return s.indexError(it.Err())
		}
		for x := range it.Chunk() {
			if err := b.Add(x); err != nil {
				return code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
			}
		}
		s.host.keyMemory.Grow(b.Index.Bytes() - *taken)
		*taken = b.Index.Bytes()
	}
	return nil
}

// count enforces the node's memory limit for key indexes. At the limit, an on-demand index is
// dropped and a cache refuses new keys.
func (k *keyState) count(now int64) {
	s := k.shard
	n := s.core.KeyBytes()
	grown := n - k.bytes
	if grown == 0 && !k.full {
		return
	}
	k.bytes = n
	over := s.host.keyMemory.Grow(grown) > s.host.cfg.KeyBytes
	switch {
	case s.cfg.KeepNewest && over != k.full:
		k.full = over
		limit := shard.KeyRoom{}
		if over {
			limit.Err = s.host.tooManyKeys()
		}
		s.core.Step(now, limit, &s.eff)
	case !s.cfg.KeepNewest && over && grown > 0:
		s.core.Step(now, shard.KeyRoom{Err: s.host.tooManyKeys()}, &s.eff)
		s.host.keyMemory.Release(n)
		k.bytes = 0
	}
}

// release stops counting the indexes of a shard that has closed.
func (k *keyState) release() {
	k.shard.host.keyMemory.Release(k.bytes)
	k.shard.dropNewestRecords()
}

// touchDue reports whether the core must be told that its on-demand index is still in use.
func (k *keyState) touchDue(now int64) bool {
	was := k.asked.Load()
	return now-was >= keysTouch.Microseconds() && k.asked.CompareAndSwap(was, now)
}

// toStandby returns the index of a closed leader, for its replica to keep up to date.
func (k *keyState) toStandby() standby {
	if v := k.shard.View(); k.shard.cfg.KeepNewest && v.Keys != nil {
		return standby{index: v.Keys, next: v.Mark}
	}
	return k.warm
}

// Keys returns the index of each key's newest committed record. Call it for every read, because an
// unused on-demand index is dropped. While the index is being built, the error is [code.Opening].
func (s *Shard) Keys(ctx context.Context) (*keyindex.Index, *code.Error) {
	now := s.Now()
	if x := s.View().Keys; x != nil && (s.cfg.KeepNewest || !s.keys.touchDue(now)) {
		return x, nil
	}
	if _, err := s.Do(ctx, func(to any) shard.Event { return shard.WantKeys{To: to} }); err != nil {
		return nil, code.From(err)
	}
	if x := s.View().Keys; x != nil {
		return x, nil
	}
	return nil, code.New(code.Opening, "the shard is building its key index").Retry(20 * time.Millisecond)
}

// readChunk reads one chunk under the host's concurrency limit, so that a large log does not
// starve small ones.
func (s *Shard) readChunk(seq, until uint64) ([]byte, error) {
	select {
	case s.host.building <- struct{}{}:
	case <-s.quit:
		return nil, errClosing
	}
	defer func() { <-s.host.building }()
	return s.log.Load().Read(seq, until, keysChunk)
}

// indexBatches iterates over a range to build an index. It skips batches that retention deletes
// meanwhile.
func (s *Shard) indexBatches(from, until uint64) *logread.Iterator {
	start := func() uint64 { return s.log.Load().State().StartSequence }
	return logread.New(logread.Source{Read: s.readChunk, Start: start}, from, until)
}

// indexError converts the error of [Shard.indexBatches], which may be nil.
func (s *Shard) indexError(err error) *code.Error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errClosing):
		return code.New(code.Opening, "%w", err)
	}
	return ReadError(s.checkRead(err)).WithClass(code.ClassRefused)
}
