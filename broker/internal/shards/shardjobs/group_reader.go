// SPDX-License-Identifier: Apache-2.0

package shardjobs

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// scanBytes is the greatest size of one read of the log for a consumer group.
const scanBytes = 1 << 20

// GroupReader reads one shard's log. Only the shard's loop may call its methods.
type GroupReader struct {
	Log    *shardlog.Log
	Tasks  *shardloop.Tasks
	Logger *slog.Logger
}

// Scan reads part of the log below mark and posts the result. Deliveries wait for it, so it takes no permit
// of the history pool.
func (g *GroupReader) Scan(x group.Scan, mark uint64) {
	release := g.Log.History.AddReader()
	g.Tasks.Start(func() {
		defer release()
		if g.Tasks.Closing() {
			return
		}
		done := &shard.GroupsScanned{}
		done.Scan = x
		if err := g.readBatches(done, mark); err != nil {
			done.Err = shardlog.ReadError(err)
			if !errors.Is(err, storage.ErrDropped) && !g.Tasks.Closing() { // after a drop, the group continues at the new start
				g.Logger.Error("reading the log for a consumer group failed", "offset", x.From, "error", err)
			}
		}
		g.Tasks.Post(done, shardloop.Discard{})
		g.Tasks.AwaitLoop() // the batches take memory until then
	})
}

// readBatches reads committed batches, starting at the scan's offset.
func (g *GroupReader) readBatches(into *shard.GroupsScanned, mark uint64) error {
	into.Next = into.Scan.From
	if into.Scan.Group == nil && !into.Scan.Keys { // the manifest tells which objects need no download
		into.Next = g.Log.SkipUnscheduled(into.Next)
		if into.Next > into.Scan.From {
			return nil
		}
	}
	ctx := context.Background() // a wait for the store ends with the shard
	log := g.Log.Reader(nil)
	seq, err := log.Find(ctx, into.Scan.From)
	if err != nil {
		return err
	}
	if g.Log.Load() == nil {
		return storage.ErrDropped
	}
	if into.Scan.Calls {
		if into.Batches, err = controlBatchBefore(ctx, log, seq, mark); err != nil {
			return err
		}
	}
	it := logread.New(logread.Source{
		Read: func(seq, until uint64) ([]byte, error) {
			return log.Read(ctx, seq, until, g.Log.History.ReadBytes(scanBytes))
		},
		OnGap: func(gap *storage.GapError) bool {
			loseUntil(into, gap.ToOffset)
			return true
		},
	}, seq, mark)
	for it.Fill() {
		for b := range it.Chunk() {
			loseUntil(into, b.BaseOffset()) // Find skips a gap at the scan's offset without reporting it
			into.Next = max(into.Next, b.NextOffset())
			into.Batches = append(into.Batches, b)
		}
		if into.Next > into.Scan.From { // a chunk of control batches alone would not advance the group
			break
		}
	}
	return it.Err()
}

// controlBatchBefore returns the batch before a sequence if that is a control batch without offsets.
func controlBatchBefore(ctx context.Context, log shardlog.Reader, seq, mark uint64) ([]batch.Batch, error) {
	if seq == 0 || seq >= mark {
		return nil, nil
	}
	data, err := log.Read(ctx, seq-1, seq, scanBytes)
	_, removed := errors.AsType[*storage.GapError](err)
	_, damaged := errors.AsType[*storage.CorruptError](err)
	if removed || damaged || errors.Is(err, storage.ErrDropped) { // no retry helps, and the records are intact
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if b := batch.Batch(data); len(b) > 0 && b.IsControl() && !b.IsSkip() {
		return []batch.Batch{b}, nil
	}
	return nil, nil
}

// loseUntil notes that the log has no record between a scan's position and an offset. Offsets are
// consecutive, so only a repair or a forced promotion can have caused that.
func loseUntil(into *shard.GroupsScanned, offset uint64) {
	if offset > into.Next {
		into.Lost = append(into.Lost, group.Span{From: into.Next, To: offset})
		into.Next = offset
	}
}

// BuildPlaces finds, in the background, the messages that compaction relocated.
func (g *GroupReader) BuildPlaces(b *shard.BuildPlaces) {
	g.Tasks.Start(func() {
		began := g.Log.Clock()
		built := shard.PlacesBuilt{Build: b, Err: g.readPlaces(b)}
		if built.Err != nil && built.Err.Code != code.Opening {
			g.Logger.Error("indexing relocated messages failed", "error", built.Err)
		} else if took := g.Log.Clock().Sub(began); took > time.Second {
			g.Logger.Info("indexed relocated messages", "took", took)
		}
		g.Tasks.Post(built, shardloop.Discard{})
	})
}

func (g *GroupReader) readPlaces(b *shard.BuildPlaces) *code.Error {
	job := g.Log.Job(historypool.Upkeep)
	defer job.End()
	it := g.Log.IndexBatches(job, b.From, b.Until)
	for x := range it.All() {
		if err := b.Add(x); err != nil {
			return code.New(code.Quarantined, "the log is damaged: %w", err).WithClass(code.ClassRefused)
		}
	}
	return g.Log.IndexError(it.Err())
}

// Measure finds the sizes of a queue's live messages in the background. done is called on the shard's loop
// once the core has the result. It may not be called if the shard ends.
func (g *GroupReader) Measure(m *shard.Measure, done func()) {
	g.Tasks.Start(func() {
		if err := g.readSizes(m); err != nil && !g.Tasks.Closing() {
			g.Logger.Error("measuring the unsettled messages failed", "error", err)
		}
		to := shardloop.Func(func(shard.Answer) { done() })
		g.Tasks.Post(shard.Measured{Measure: m, To: to}, to)
	})
}

func (g *GroupReader) readSizes(m *shard.Measure) error {
	job := g.Log.Job(historypool.Upkeep)
	defer job.End()
	return m.Run(func(from, until uint64, add func(batch.Batch) error) error {
		it := g.Log.IndexBatches(job, from, until)
		for b := range it.All() {
			if err := add(b); err != nil {
				return err
			}
		}
		return it.Err()
	})
}
