// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"context"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/indexes/newestindex"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/logsearch"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has the reads of a shard. Any goroutine may call them. Those without a context never wait for
// the object store. They start the download and fail, with an error that [shardlog.ReadError] makes retryable.

// Reader returns the reads that wait for the object store. They free the permit of job, which may be nil,
// meanwhile.
func (s *Shard) Reader(job *historypool.Job) shardlog.Reader { return s.log.Reader(job) }

// Read returns consecutive committed batches starting at seq. They may alias buf.
func (s *Shard) Read(buf []byte, seq uint64, limit int) ([]byte, error) {
	if s.log.Load() == nil {
		return nil, nil
	}
	batches, err := s.log.Read(buf, seq, s.hub.Sequence(), limit)
	return batches, s.log.Check(err)
}

// Find returns the sequence of the batch that holds offset.
func (s *Shard) Find(offset uint64) (uint64, error) { return s.log.Find(offset) }

// FindTime returns the first offset appended at or after t (us).
func (s *Shard) FindTime(t int64) (uint64, error) { return s.log.FindTime(t) }

// Batch returns the batch at seq, which must be committed. The result may alias buf and must not be
// modified. If the batch was deleted, the error is [storage.ErrDropped].
func (s *Shard) Batch(buf []byte, seq uint64) (batch.Batch, error) { return s.log.Batch(buf, seq) }

// Tiered reports whether the log's old segments may be in the object store.
func (s *Shard) Tiered() bool { return s.view.Load().Manifest != nil }

// KeepsNewest reports whether the log is compacted by key, so that no key's current value is
// deleted.
func (s *Shard) KeepsNewest() bool { return s.cfg.KeepNewest }

// Compacted reports whether the log is a cache or a queue, whose records may be relocated.
func (s *Shard) Compacted() bool { return s.cfg.KeepNewest || s.cfg.KeepUnsettled }

// Relocated calls [shard.Core.Relocated] on the shard's loop.
func (s *Shard) Relocated(ctx context.Context, from uint64, limit int) (*shard.RelocatedPage, error) {
	var page shard.RelocatedPage
	var refused *code.Error
	if err := s.Ask(ctx, func(c *shard.Core) { page, refused = c.Relocated(from, limit) }); err != nil {
		return nil, err
	}
	if refused != nil {
		return nil, refused.With(code.DetailShard, uint64(s.Ref.Shard))
	}
	return &page, nil
}

// FindRelocatedTime continues a [Shard.FindTime] that ended at the log's start, at offset end. It
// returns an offset up to which all records were appended before t (us).
func (s *Shard) FindRelocatedTime(ctx context.Context, t int64, end uint64) (uint64, error) {
	return logsearch.RelocatedTime(ctx, s, t, end)
}

// FindTimestamp returns the committed record that a query selects, if there is one. It reads the log on
// the caller's goroutine. The first search indexes the log, and a later one continues that if ctx ends.
// The caller must check the lease afterwards.
func (s *Shard) FindTimestamp(ctx context.Context, q control.TimeQuery) (m control.TimeMatch, found bool, err error) {
	if s.log.Load() == nil {
		return m, false, nil
	}
	if s.cfg.Memory {
		return m, false, code.New(code.BadRequest, "search by timestamp: the log is in memory")
	}
	return logsearch.Timestamp(ctx, s, s.times, q)
}

// NextRecord returns the offset of the first record from an offset on that a Kafka consumer would get,
// or the end of the log. A long search stops short; see [logsearch.Holes.NextRecord].
func (s *Shard) NextRecord(ctx context.Context, from uint64) (uint64, error) {
	return s.holes.NextRecord(ctx, s, from)
}

// SearchJob returns a job for one search of the log. A short search takes no permit.
func (s *Shard) SearchJob() *historypool.Job { return s.log.Job(historypool.Reading).Exempt() }

// ReplayJob returns a job for a subscriber that reads the log. One that begins near the tail takes no
// permit. wake is called when a refused job may continue, and must not block.
func (s *Shard) ReplayJob(wake func()) *historypool.Job {
	return s.log.History.Polling(s.log.Tenant, historypool.Reading, wake).Exempt()
}

// ArchivedAppendTime is [tierread.Archive.AppendTime] for an offset below the local start. It returns 0 if
// the log has no such record.
func (s *Shard) ArchivedAppendTime(offset uint64) (micros int64, fetching bool) {
	row, ok := s.View().Manifest.RowFromOffset(offset)
	if !ok || offset < row.FromOffset {
		return 0, false
	}
	return s.log.Archive.AppendTime(row, offset)
}

// listsRow implements [tierread.Archive.Lists].
func (s *Shard) listsRow(row batch.TierRow) bool {
	listed, ok := s.View().Manifest.Row(row.FromSequence)
	return ok && listed == row
}

// Damage returns the damage that has been found in a shard's log, or nil.
func Damage(s *Shard) *storage.CorruptError { return s.log.Damage.Load() }

// Keys returns the index of each key's newest committed record. Call it for every read, because an
// unused on-demand index is dropped. While the index is being built, the error is [code.Opening].
func (s *Shard) Keys(ctx context.Context) (*keyindex.Index, *code.Error) {
	return s.keys.Index(ctx, s.Now())
}

// NewestRecords returns an index of each key's newest record, which reflects at least the returned
// view. The entry of a tombstone has expired. The times cover every record that the caller finds in
// the index afterwards. While the index is being built, the error is [code.Opening].
func (s *Shard) NewestRecords(ctx context.Context) (*keyindex.Index, *newestindex.StagedTimes, shard.View, *code.Error) {
	if v := s.View(); v.Tiered() {
		return nil, nil, v, shard.ErrTieredKeys()
	}
	return s.newest.Records(ctx, s.hub.Err)
}

// Forgotten returns an append time (us) up to which [Shard.NewestRecords] may lack a key's newest
// record, or 0 if it lacks none. Call it after reading the index, because the time rises.
func (s *Shard) Forgotten() (int64, *code.Error) { return s.newest.Forgotten(s.cfg.KeepNewest) }

// HotValue returns the cached value of the committed record at offset, or nil.
func (s *Shard) HotValue(offset uint64) *hot.Value {
	return s.keys.Memory.Value(hot.ID{Opening: s.log.Opening, Offset: offset})
}

// OfferValue reports that a get read the committed record at offset from the log. It does not
// retain v's slices.
func (s *Shard) OfferValue(offset uint64, v hot.Value) {
	v.ID = hot.ID{Opening: s.log.Opening, Offset: offset}
	s.keys.Memory.OfferValue(v)
}

// Holes returns the offsets that repairs, accepted losses and the longest skips have left empty.
func (s *Shard) Holes() *wire.Holes {
	all := slices.Clone(s.View().Skips())
	for _, x := range s.repairGaps() {
		all = append(all, batch.OffsetRange{From: x.From, To: x.To})
	}
	if v := s.View(); v.Tiered() {
		for h := range v.Manifest.Holes() {
			all = append(all, batch.OffsetRange{From: h.From.Offset, To: h.To.Offset})
		}
	}
	slices.SortFunc(all, byStart)
	return &wire.Holes{Ranges: all}
}

// Unreserved counts the offsets of [from, to) that are known to have had a record. A log keeps its list
// of gaps after a trim, so the range may precede its start.
func (s *Shard) Unreserved(from, to uint64) uint64 {
	reserved := wire.Holes{Ranges: slices.Clone(s.View().Skips())}
	for _, x := range s.repairGaps() {
		if x.Reserved() {
			reserved.Ranges = append(reserved.Ranges, batch.OffsetRange{From: x.From, To: x.To})
		}
	}
	slices.SortFunc(reserved.Ranges, byStart)
	return reserved.Outside(from, to)
}

func byStart(a, b batch.OffsetRange) int { return cmp.Compare(a.From, b.From) }

func (s *Shard) repairGaps() []group.Span {
	if log := s.log.Load(); log != nil {
		return repair.DeletedOffsets(log.Log)
	}
	return nil
}
