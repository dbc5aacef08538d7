// SPDX-License-Identifier: Apache-2.0

package shardjobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
)

const (
	// Releasing a large transaction at once would hold it all in memory and delay publishes, so one step
	// releases about releaseBytes.
	releaseBytes = 1 << 20
	// One read covers staged batches that are at most maxReadGap sequences apart, and allows assumedBatch
	// bytes for each sequence. It always returns the first batch, however large.
	maxReadGap   = 8
	assumedBatch = 32 << 10
)

var releaseBuffers = sync.Pool{New: func() any { return new([releaseBytes]byte) }}

// Stage serves the transactions of one shard. Only the shard's loop may call [Stage.Read].
type Stage struct {
	Config *shard.Config
	Log    *shardlog.Log
	Inbox  shardloop.Inbox
	Tasks  *shardloop.Tasks
	Space  *diskspace.Space
	Logger *slog.Logger
}

// Await is like [shardloop.Do], for an event whose response may wait for a release. It also returns
// when the shard ends.
func (s *Stage) Await(ctx context.Context, event func(to any) shard.Event) (shard.Answer, error) {
	return shardloop.DoUntil(ctx, s.Inbox, event, s.Tasks.Quit(), s.Log.Shard)
}

// OverrunSlots returns the open transactions that must be aborted, because the shard cannot delete its
// old segments while they last; see [shard.Core.OverrunSlots].
func (s *Stage) OverrunSlots(ctx context.Context) ([]shard.KafkaProducer, error) {
	var slots []shard.KafkaProducer
	err := s.Inbox.Ask(ctx, func(c *shard.Core) {
		l := s.Log.Load()
		if l == nil {
			return
		}
		free := int64(math.MaxInt64)
		if !s.Config.Memory {
			free = int64(s.Space.Free()) - int64(s.Space.Reserve())
		}
		slots = c.OverrunSlots(l.ForCore(), free)
	})
	if err != nil { // the function may still run
		return nil, err
	}
	return slots, nil
}

// Read reads staged batches in the background, and posts them to the core. start is the sequence
// of the log's committed start.
func (s *Stage) Read(wanted *shard.ReadStaged, start uint64) {
	s.Tasks.Start(func() {
		buf := releaseBuffers.Get().(*[releaseBytes]byte)
		defer releaseBuffers.Put(buf)
		r := stagedReader{log: s.Log.Load(), start: start, buf: buf[:], batches: wanted.Batches}
		if err := s.Log.Check(r.fill()); err != nil && !s.Tasks.Closing() {
			s.Logger.Error("cannot read a batch of a committed Kafka transaction; retrying", "error", err)
		}
		if r.lost > 0 {
			s.Logger.Error("a repair has deleted batches of a committed Kafka transaction; releasing the rest", "batches", r.lost)
		}
		s.Tasks.Post(&shard.Release{Batches: wanted.Batches[:r.done]}, shardloop.Discard{})
	})
}

// stagedReader reads the batches of one [shard.ReadStaged].
type stagedReader struct {
	log     storage.Log
	start   uint64 // sequence of the log's committed start
	buf     []byte
	batches []shard.StagedBatch
	done    int // number of batches that are read or lost
	lost    int // number of batches that a repair has deleted
	bytes   int // size of the batches that are read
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
		if _, gap := errors.AsType[*storage.GapError](err); gap || (errors.Is(err, storage.ErrDropped) && from < r.start) {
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
