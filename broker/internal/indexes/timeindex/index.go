// SPDX-License-Identifier: Apache-2.0

// Package timeindex finds the records of a shard by their timestamps, which may be in any order.
//
// It divides each segment into blocks, and knows the greatest timestamp and the lowest offset of each
// block and segment. A search reads only the blocks that could hold a better record than it has.
//
// Searches build the [Index], so appends do no work for it. The blocks of a sealed segment are kept in
// a file next to it. Memory holds one summary per segment, and the blocks of the newest one. An
// uploaded segment has its summary in its row, and its blocks in its object.
package timeindex

import (
	"context"
	"errors"
	"math"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// blockBytes is the size at which a block ends, and about what a search reads.
const blockBytes = 256 << 10

// ErrClosed is returned by a search after [Index.Close].
var ErrClosed = errors.New("the time index is closed")

// Log is the log of an index. Its committed batches must not change while the index is open.
type Log interface {
	// Segments is [storage.Log.Segments].
	Segments() []storage.SegmentInfo
	// Read returns some batches with sequences in [seq, until), and errors like [storage.Log.Read].
	// It frees the permit of job while it waits for an object store.
	Read(ctx context.Context, job *historypool.Job, seq, until uint64) ([]byte, error)
}

// Index is the time index of one shard. It is safe for concurrent use; searches run one at a time.
type Index struct {
	log   Log
	files files

	lock     chan struct{}            // guards the rest; a search can stop waiting for it
	segments map[uint64]*segmentIndex // by base sequence; nil before the first search
	job      *historypool.Job         // job of the running search
	closed   bool
}

// bounds describes some records.
type bounds struct {
	MinOffset uint64
	MaxMillis int64 // their greatest timestamp, and at least -1, which no query selects
}

// block describes the batches from Sequence up to the next block. Relocated records have bounds of
// their own, because their low offsets would otherwise make every block look like the first.
type block struct {
	Sequence            uint64
	Original, Relocated bounds
}

// segmentIndex describes the batches of a segment below next.
type segmentIndex struct {
	info   storage.SegmentInfo
	total  block
	next   uint64
	blocks []block // nil once the segment is complete
	open   int     // bytes in the last block
	// complete is set if the segment is sealed and all of it is described.
	complete bool
}

// New returns the index of the log that was opened with o.
func New(log Log, o storage.Options) *Index {
	return &Index{log: log, files: files{fs: o.FS, dir: o.Dir, id: o.ID, shard: o.Shard}, lock: make(chan struct{}, 1)}
}

// Close waits for a running search. The index then touches no file.
func (x *Index) Close() {
	x.lock <- struct{}{}
	x.closed, x.segments = true, nil
	<-x.lock
}

func newBlock(sequence uint64) block {
	none := bounds{MinOffset: math.MaxUint64, MaxMillis: -1}
	return block{Sequence: sequence, Original: none, Relocated: none}
}

func (b *bounds) include(other bounds) {
	b.MinOffset = min(b.MinOffset, other.MinOffset)
	b.MaxMillis = max(b.MaxMillis, other.MaxMillis)
}

func (b *block) include(other *block) {
	b.Original.include(other.Original)
	b.Relocated.include(other.Relocated)
}

func (b *block) part(relocated bool) *bounds {
	if relocated {
		return &b.Relocated
	}
	return &b.Original
}

// millisOf returns a record's timestamp in Unix milliseconds.
func millisOf(m *batch.Meta) int64 { return m.Timestamp / 1000 }

// eachRecord calls f for each record of a batch, except those that Kafka consumers do not get.
func eachRecord(b batch.Batch, f func(*batch.Metas, *batch.Meta)) error {
	if b.IsSilentExpiry() {
		return nil
	}
	var m batch.Meta
	for metas := b.Metas(); ; {
		ok, err := metas.Next(&m)
		if err != nil || !ok {
			return err
		}
		if !metas.IsSilentExpiry(&m) {
			f(metas, &m)
		}
	}
}

// eachBatch calls f for the batches at sequences [from, until).
func (x *Index) eachBatch(ctx context.Context, from, until uint64, f func(batch.Batch) error) error {
	read := func(seq, until uint64) ([]byte, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return x.log.Read(ctx, x.job, seq, until)
	}
	defer x.job.End()
	it := logread.New(logread.Source{Read: read, Job: x.job}, from, until)
	for b := range it.All() {
		if err := f(b); err != nil {
			return err
		}
	}
	if errors.Is(it.Err(), logread.ErrNoBatch) { // a search covers what the log has
		return nil
	}
	return it.Err()
}

// add describes the segment's next batch.
func (s *segmentIndex) add(b batch.Batch) error {
	added := newBlock(b.Sequence())
	part := added.part(b.IsCarried())
	include := func(metas *batch.Metas, m *batch.Meta) { part.include(bounds{metas.Offset(), millisOf(m)}) }
	if err := eachRecord(b, include); err != nil {
		return err
	}
	if len(s.blocks) == 0 || s.open >= blockBytes {
		s.blocks, s.open = append(s.blocks, newBlock(b.Sequence())), 0
	}
	s.blocks[len(s.blocks)-1].include(&added)
	s.total.include(&added)
	s.open += len(b)
	s.next = b.Sequence() + 1
	return nil
}

// extend describes a segment up to the high-water mark. If it fails, the next call continues.
func (x *Index) extend(ctx context.Context, info storage.SegmentInfo, sealed bool, mark uint64) (*segmentIndex, error) {
	sealed = sealed && info.NextSequence <= mark
	s := x.segments[info.BaseSequence]
	if s == nil {
		s = &segmentIndex{total: newBlock(info.BaseSequence), next: info.BaseSequence}
		x.segments[info.BaseSequence] = s
		if sealed {
			s.restore(x.files.load(info), info.NextSequence)
		}
	}
	s.info = info
	if s.complete {
		return s, nil
	}
	if err := x.eachBatch(ctx, s.next, min(info.NextSequence, mark), s.add); err != nil {
		return nil, err
	}
	if sealed {
		x.files.save(info, s.blocks)
		s.blocks, s.complete = nil, true
	}
	return s, nil
}

// restore completes a segment from the blocks in its file, if there are any.
func (s *segmentIndex) restore(blocks []block, next uint64) {
	for i := range blocks {
		s.total.include(&blocks[i])
		s.next, s.complete = next, true
	}
}

// blocksOf returns the blocks of a segment. It rebuilds a file that is missing or invalid.
func (x *Index) blocksOf(ctx context.Context, s *segmentIndex) ([]block, error) {
	if !s.complete {
		return s.blocks, nil
	}
	if blocks := x.files.load(s.info); blocks != nil {
		return blocks, nil
	}
	var fresh segmentIndex
	if err := x.eachBatch(ctx, s.info.BaseSequence, s.info.NextSequence, fresh.add); err != nil {
		return nil, err
	}
	x.files.save(s.info, fresh.blocks)
	return fresh.blocks, nil
}

// forgetDeleted forgets the segments below a base sequence.
func (x *Index) forgetDeleted(first uint64) {
	if x.segments == nil {
		x.segments = map[uint64]*segmentIndex{}
		x.files.removeBelow(first) // a segment may have been deleted without its time index
	}
	for base := range x.segments {
		if base < first {
			delete(x.segments, base)
			x.files.remove(base) // a search may have saved it during the deletion
		}
	}
}
