// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"

	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/internal/logread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

const (
	// releaseBytes is about how much of committed transactions one step releases. It bounds the memory
	// of a release, and the delay that it adds to a publish.
	releaseBytes = 1 << 20
	// One read covers staged batches that are at most maxReadGap sequences apart, and allows assumedBatch
	// bytes for each sequence. It always returns the first batch, however large.
	maxReadGap   = 8
	assumedBatch = 32 << 10
)

var releaseBuffers = sync.Pool{New: func() any { return new([releaseBytes]byte) }}

// NextConnection numbers a Kafka connection. The result is above all earlier ones; see [shard.Publish.Connection].
func (h *Host) NextConnection() uint64 { return h.shards.connections.Add(1) }

// IsConnection reports whether [Host.NextConnection] has returned a number.
func (h *Host) IsConnection(number uint64) bool { return number <= h.shards.connections.Load() }

// ChangeSlot opens or ends a Kafka transaction, and waits until that is committed. It sets the change's
// To. After an error the outcome may be unknown, and the change may be repeated.
func (s *Shard) ChangeSlot(ctx context.Context, change shard.ChangeSlot) error {
	w := make(waiting, 1)
	change.To = w
	_, err := s.awaitRelease(ctx, &change, w)
	return err
}

// AwaitEnd returns an end offset that is inside no Kafka transaction; see [shard.AwaitEnd].
func (s *Shard) AwaitEnd(ctx context.Context) (uint64, error) {
	if v := s.View(); v.Unreadable == 0 && v.Staged.Batches == 0 {
		if err := s.CheckLease(); err != nil {
			return 0, err
		}
		return v.Ceiling, nil
	}
	w := make(waiting, 1)
	a, err := s.awaitRelease(ctx, &shard.AwaitEnd{To: w}, w)
	return a.Ack.BaseOffset, err
}

// awaitRelease is like [Shard.Do], for an event whose response may wait for a release.
func (s *Shard) awaitRelease(ctx context.Context, event shard.Event, w waiting) (shard.Answer, error) {
	if err := s.Post(event, w); err != nil {
		return shard.Answer{}, err
	}
	select {
	case a := <-w:
		if a.Err != nil {
			return shard.Answer{}, a.Err
		}
		return a, nil
	case <-s.tasks.quit: // a shard with one copy closes without failing the requests that wait for a release
		return shard.Answer{}, code.New(code.OutcomeUnknown, "shard %d has closed", s.Ref.Shard)
	case <-ctx.Done():
		return shard.Answer{}, code.From(ctx.Err()).WithClass(code.ClassUnknown)
	}
}

// OverrunSlots returns the open transactions that must be aborted, because the shard cannot delete its
// old segments while they last; see [shard.Core.OverrunSlots].
func (s *Shard) OverrunSlots(ctx context.Context) ([]shard.KafkaProducer, error) {
	var slots []shard.KafkaProducer
	err := s.Ask(ctx, func(c *shard.Core) {
		l := s.log.Load()
		if l == nil {
			return
		}
		free := int64(math.MaxInt64)
		if space := s.staging.space; !s.cfg.Memory {
			free = int64(space.Free()) - int64(space.Reserve())
		}
		slots = c.OverrunSlots(l.forCore(), free)
	})
	if err != nil { // the function may still run
		return nil, err
	}
	return slots, nil
}

// staging is the host's part in the release of a shard's staged batches. The shard's loop owns it.
type staging struct {
	log      *shardLog
	tasks    *tasks
	space    *diskspace.Space
	logger   *slog.Logger
	promised int64
}

// promise keeps disk space for the release of so many staged bytes.
func (s *staging) promise(bytes int64) {
	if bytes != s.promised {
		s.space.Promise(bytes - s.promised)
		s.promised = bytes
	}
}

// read reads staged batches in the background, and posts them to the core. start is the log's.
func (s *staging) read(wanted *shard.ReadStaged, start uint64) {
	s.tasks.start(func() {
		buf := releaseBuffers.Get().(*[releaseBytes]byte)
		defer releaseBuffers.Put(buf)
		r := stagedReader{log: s.log.Load(), start: start, buf: buf[:], batches: wanted.Batches}
		if err := s.log.check(r.fill()); err != nil && !s.tasks.closing() {
			s.logger.Error("cannot read a batch of a committed Kafka transaction; retrying", "error", err)
		}
		if r.lost > 0 {
			s.logger.Error("a repair has deleted batches of a committed Kafka transaction; releasing the rest", "batches", r.lost)
		}
		s.tasks.post(&shard.Release{Batches: wanted.Batches[:r.done]}, discard{})
	})
}

// stagedReader reads the batches of one [shard.ReadStaged].
type stagedReader struct {
	log     storage.Log
	start   uint64 // the log's committed start
	buf     []byte
	batches []shard.StagedBatch
	done    int // batches that are read or lost
	lost    int
	bytes   int
}

// fill reads batches until it has about releaseBytes.
func (r *stagedReader) fill() error {
	for r.done < len(r.batches) && r.bytes < releaseBytes {
		from := r.batches[r.done].Sequence
		until := r.endOfRun()
		// Storage reads as many bytes as it is allowed to, however few batches are wanted.
		limit := min(releaseBytes-r.bytes, int(until-from)*assumedBatch)
		chunk, err := r.log.ReadTo(r.buf, from, until, limit)
		// Only an operator's repair makes a gap, or moves the start past a staged batch.
		if _, gap := errors.AsType[*storage.GapError](err); gap || errors.Is(err, storage.ErrDropped) && from < r.start {
			r.done++
			r.lost++
			continue
		}
		if err == nil && len(chunk) == 0 {
			err = fmt.Errorf("%w at sequence %d", logread.ErrNoBatch, from)
		}
		if err != nil {
			return err
		}
		for b := range logread.Batches(chunk) {
			next := &r.batches[r.done]
			if b.Sequence() != next.Sequence {
				continue
			}
			staged := b.Staged()
			if staged == nil || staged.ProducerID() != next.Producer {
				return fmt.Errorf("sequence %d holds no staged batch of producer %x", next.Sequence, next.Producer)
			}
			next.Batch = bytes.Clone(staged)
			r.done++
			r.bytes += len(staged)
		}
	}
	return nil
}

// endOfRun returns the sequence after the next batches that are close enough to be read together.
func (r *stagedReader) endOfRun() uint64 {
	last := r.batches[r.done].Sequence
	for _, b := range r.batches[r.done+1:] {
		if b.Sequence <= last || b.Sequence-last > maxReadGap {
			break
		}
		last = b.Sequence
	}
	return last + 1
}
