// SPDX-License-Identifier: Apache-2.0

package logsearch

import (
	"context"
	"math"
	"sync/atomic"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/wire/batch"
)

const (
	nextRecordRead   = 32 << 10 // bytes of one read; the first batch usually ends the search
	nextRecordBudget = 8 << 20  // bytes after which a search stops short
	nextRecordPage   = 256      // relocated records that are looked up at once
)

// hole is the offsets [from, until), of which Kafka consumers get no record. That stays true, because
// nothing brings an expired or deleted record back.
type hole struct{ from, until uint64 }

// Log is a shard whose batches can be read in order.
type Log interface {
	Shard
	// Reader is [shardlog.Log.Reader].
	Reader(job *historypool.Job) shardlog.Reader
}

// Holes remembers the last long hole that a search has found in one shard. The zero value is ready, and
// safe for concurrent use.
type Holes struct {
	last atomic.Pointer[hole]
	// archived has the searches that began in the object store, by their offset. A monitor repeats them for
	// the lag of an idle group.
	archived hot.Memo[uint64, nextRecord]
}

// nextRecord is the result of a search.
type nextRecord struct {
	offset uint64
	until  int64 // when the record at offset expires (us); 0 if none was found
}

// NextRecord returns the offset of the first record from an offset on that a Kafka consumer would get,
// or the end of the log. If it has read nextRecordBudget in vain, it returns how far it got, and the
// next call continues there.
func (h *Holes) NextRecord(ctx context.Context, s Log, from uint64) (uint64, error) {
	v := s.View()
	if !v.Tiered() || max(from, v.Start.Offset) >= v.LocalStart().Offset {
		next, err := h.search(ctx, s, from)
		return next.offset, err
	}
	known, _ := h.archived.Get(from)
	row, listed := v.Manifest.RowFromOffset(known.offset) // a trim or an accepted loss may have removed the record
	if listed && known.offset >= max(row.FromOffset, v.Start.Offset) && s.Now() < known.until {
		return known.offset, nil
	}
	next, err := h.search(ctx, s, max(from, known.offset))
	if err == nil {
		h.archived.Put(from, next)
	}
	return next.offset, err
}

func (h *Holes) search(ctx context.Context, s Log, from uint64) (nextRecord, error) {
	end := s.View().Ceiling
	search := recordSearch{shard: s, job: s.SearchJob(), next: from}
	defer search.job.End()
	known := h.last.Load()
	for !search.found && search.next < end && search.read < nextRecordBudget {
		if known != nil && known.from <= search.next && search.next < known.until {
			from = min(from, known.from)
			search.next = known.until
			continue
		}
		if err := search.step(ctx); err != nil {
			return nextRecord{}, err
		}
	}
	// A cheap search must not displace the progress through a long hole.
	if search.read >= nextRecordBudget/8 {
		h.last.Store(&hole{from, search.next})
	}
	return nextRecord{min(search.next, end), search.until}, nil
}

// recordSearch is the progress of a [Holes.NextRecord].
type recordSearch struct {
	shard Log
	job   *historypool.Job
	next  uint64 // first offset that may have a record
	found bool   // next has a record
	until int64  // when that record expires (us)
	read  int    // bytes read so far
}

// step reads some records from next on.
func (r *recordSearch) step(ctx context.Context) error {
	switch start := r.shard.View().Start.Offset; {
	case r.next >= start:
		return r.readLog(ctx)
	case r.shard.Compacted():
		return r.readRelocated(ctx)
	default:
		r.next = start
		return nil
	}
}

func (r *recordSearch) readLog(ctx context.Context) error {
	r.job.Wait()
	log := r.shard.Reader(r.job)
	sequence, err := log.Find(ctx, r.next)
	if err != nil {
		return shardlog.ReadError(err)
	}
	chunk, err := log.Read(ctx, sequence, r.shard.View().Mark, nextRecordRead)
	if err != nil {
		return shardlog.ReadError(err)
	}
	r.read += max(len(chunk), nextRecordRead) // so that empty reads end too
	r.job.Count(len(chunk))
	for b := range logread.Batches(chunk) {
		if !b.TakesOffsets() { // a skip has no records, so find passes it
			continue
		}
		if err := r.find(b, b.NextOffset()); err != nil || r.found {
			return err
		}
	}
	return nil
}

func (r *recordSearch) readRelocated(ctx context.Context) error {
	r.job.End() // the shard's loop may be busy
	page, err := r.shard.Relocated(ctx, r.next, nextRecordPage)
	if err != nil {
		return err
	}
	for _, at := range page.Records {
		r.next = at.Offset
		if r.read >= nextRecordBudget {
			return nil
		}
		r.job.Wait()
		b, err := r.shard.Batch(nil, at.Sequence)
		if err != nil {
			return shardlog.ReadError(err)
		}
		r.read += len(b)
		r.job.Count(len(b))
		if err := r.find(b, at.Offset+1); err != nil || r.found {
			return err
		}
	}
	r.next = page.Until
	return nil
}

// find moves next to the first record of b before the offset until that is delivered, or else to until.
func (r *recordSearch) find(b batch.Batch, until uint64) error {
	now := r.shard.Now()
	var m batch.Meta
	for metas := b.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil {
			return shardlog.ReadError(err)
		}
		if !ok {
			r.next = max(r.next, until)
			return nil
		}
		inRange := metas.Offset() >= r.next && metas.Offset() < until
		expires := int64(math.MaxInt64)
		if m.TTL > 0 {
			expires = metas.AppendTime() + m.TTL.Microseconds()
		}
		if inRange && now < expires && !metas.IsSilentExpiry(&m) {
			r.next = metas.Offset()
			r.found = true
			r.until = expires
			return nil
		}
	}
}
