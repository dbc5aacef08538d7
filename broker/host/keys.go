// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	keysChunk    = 1 << 20 // size of one read
	keysParallel = 2       // concurrent reads across all shards
	keysTouch    = time.Minute

	defaultKeyBytes = 1 << 30
)

// discard is a Waiter that discards the response.
type discard struct{}

func (discard) Answered(shard.Answer) {}

// buildKeys builds a key index in the background, so that publishes do not wait while a large log
// is read. The core then adds the batches that committed meanwhile.
func (s *Shard) buildKeys(b *shard.BuildKeys) {
	s.host.background(&s.tasks, func() {
		select {
		case <-s.quit:
			return
		default:
		}
		var taken int64
		began := s.host.cfg.Clock()
		built := shard.KeysBuilt{Build: b, Err: s.readKeys(b, &taken)}
		if built.Err != nil && built.Err.Code != code.Opening {
			s.host.log.Error("building the key index failed", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", built.Err)
		} else if took := s.host.cfg.Clock().Sub(began); took > time.Second {
			s.host.log.Info("built the key index", "log", s.Ref.Log, "shard", s.Ref.Shard, "keys", b.Index.Len(), "took", took)
		}
		s.host.keyBytes.Add(-taken) // the core's index is counted from here on
		s.postResult(built)
	})
}

// readKeys fills the index from its snapshot and the batches after it. It skips batches that
// retention deletes meanwhile.
func (s *Shard) readKeys(b *shard.BuildKeys, taken *int64) *code.Error {
	l := s.log.Load()
	for seq := s.loadKeys(b); seq < b.Until && !b.Full(); {
		if all := s.host.keyBytes.Load(); all > s.host.cfg.KeyBytes && !s.cfg.KeepNewest {
			return s.host.tooManyKeys()
		}
		chunk, err := s.readInTurn(l, seq, b.Until)
		if gap, ok := errors.AsType[*storage.GapError](err); ok {
			seq = gap.ToSequence
			continue
		}
		if start := l.State().StartSequence; errors.Is(err, storage.ErrDropped) && start > seq {
			seq = start
			continue
		}
		if errors.Is(err, errClosing) {
			return code.New(code.Opening, "%w", err)
		}
		if err != nil {
			return ReadError(s.checkRead(err)).WithClass(code.ClassRefused)
		}
		for len(chunk) > 0 {
			x := batch.Batch(chunk)
			x = x[:x.Size()]
			chunk = chunk[len(x):]
			if err := b.Add(x); err != nil {
				return code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
			}
			seq = x.Sequence() + 1
		}
		s.host.addKeyBytes(b.Index.Bytes() - *taken)
		*taken = b.Index.Bytes()
	}
	return nil
}

// readInTurn reads one chunk under the host's concurrency limit, so that a large log does not
// starve small ones.
func (s *Shard) readInTurn(l storage.Log, seq, until uint64) ([]byte, error) {
	select {
	case s.host.building <- struct{}{}:
	case <-s.quit:
		return nil, errClosing
	}
	defer func() { <-s.host.building }()
	return l.Read(seq, until, keysChunk)
}

var errClosing = errors.New("the shard is closing")

// countKeys enforces the node's memory limit for key indexes. At the limit, an on-demand index is
// dropped and a cache refuses new keys.
func (s *Shard) countKeys(now int64) {
	n := s.core.KeyBytes()
	grown := n - s.keyBytes
	if grown == 0 && !s.noRoom {
		return
	}
	s.keyBytes = n
	over := s.host.addKeyBytes(grown) > s.host.cfg.KeyBytes
	switch {
	case s.cfg.KeepNewest && over != s.noRoom:
		s.noRoom = over
		room := shard.KeyRoom{}
		if over {
			room.Err = s.host.tooManyKeys()
		}
		s.core.Step(now, room, &s.eff)
	case !s.cfg.KeepNewest && over && grown > 0:
		s.core.Step(now, shard.KeyRoom{Err: s.host.tooManyKeys()}, &s.eff)
		s.host.keyBytes.Add(-n)
		s.keyBytes = 0
	}
}

func (h *Host) tooManyKeys() *code.Error {
	return code.New(code.TooMany, "key indexes have reached the node's limit of %d bytes (storage.key_memory)", h.cfg.KeyBytes).
		With(code.DetailLimit, uint64(h.cfg.KeyBytes)).Retry(time.Second)
}

// Keys returns the index of each key's newest committed record. Call it for every read, because an
// unused on-demand index is dropped. While the index is being built, the error is [code.Opening].
func (s *Shard) Keys(ctx context.Context) (*keyindex.Index, *code.Error) {
	now := s.Now()
	if x := s.View().Keys; x != nil {
		if s.cfg.KeepNewest {
			return x, nil
		}
		if was := s.asked.Load(); now-was < keysTouch.Microseconds() || !s.asked.CompareAndSwap(was, now) {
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

// postResult posts the result of background work, waiting while the inbox is full.
func (s *Shard) postResult(e shard.Event) { s.postResultTo(e, discard{}) }

func (s *Shard) postResultTo(e shard.Event, to Waiter) {
	for {
		err := s.Post(e, to)
		if err == nil || err.Code != code.Overloaded {
			return
		}
		t := time.NewTimer(err.RetryAfter)
		select {
		case <-t.C:
		case <-s.quit:
			t.Stop()
			return
		}
	}
}
