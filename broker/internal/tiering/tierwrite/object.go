// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"margay.dev/broker/internal/indexes/timeindex"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// runBytes is the size of one read of a segment.
const runBytes = 256 << 10

// source is a sealed segment that is to become an object. It is read twice, so that memory does not grow
// with its size: [source.describe] finds the name and checksum, which precede the body.
type source struct {
	log  storage.Log
	name tier.Name // an upload ignores its hash, unless earlier is set
	job  *historypool.Job
	buf  []byte

	earlier *earlierObject // nil unless the upload repeats an earlier leader's
}

// object is what an upload needs in addition to the segment's batches.
type object struct {
	row     batch.TierRow
	sum     tier.MD5
	batches uint64 // xxHash of the batches, for the second read
	indexes []byte // the parts after the segment
}

func (s *source) header() []byte {
	return segment.Header{ID: s.name.Log, Shard: s.name.Shard, Base: s.name.From}.Append(nil)
}

// read returns verified batches from a sequence on, and the sequence after them. They are valid until the
// next call. If retention has deleted the segment, the error matches [storage.ErrDropped].
func (s *source) read(ctx context.Context, from uint64) (run []byte, next uint64, err error) {
	s.job.Wait()
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	run, err = s.log.ReadTo(s.buf, from, s.name.To, runBytes)
	if err != nil {
		return nil, 0, err
	}
	if len(run) == 0 {
		return nil, 0, fmt.Errorf("the log ends at sequence %d, within the segment", from)
	}
	for b := range logread.Batches(run) {
		next = b.Sequence() + 1
	}
	if s.earlier != nil {
		s.job.End() // the store may block
		if err := s.earlier.restamp(ctx, s.name, run); err != nil {
			return nil, 0, err
		}
	}
	return run, next, nil
}

// describe verifies, indexes and hashes the segment.
func (s *source) describe(ctx context.Context) (*object, error) {
	defer s.job.End()
	hash, quick := md5.New(), xxhash.New()
	hash.Write(s.header())
	x := newIndexer(s.name.From)
	for x.cursor.Sequence < s.name.To {
		run, _, err := s.read(ctx, x.cursor.Sequence)
		if err != nil {
			return nil, err
		}
		hash.Write(run)
		_, _ = quick.Write(run) // it never fails
		for b := range logread.Batches(run) {
			if err := x.add(b); err != nil {
				return nil, err
			}
		}
	}
	o := x.finish(s.name)
	hash.Write(o.indexes)
	o.sum, o.batches = tier.MD5(hash.Sum(nil)), quick.Sum64()
	o.row.Hash = tier.HashOf(o.sum)
	return o, nil
}

// indexer builds the indexes of an object from its batches. The files on disk are no substitute: they
// are derived, and may be missing or stale.
type indexer struct {
	cursor  segment.Cursor
	summary segment.Summary
	sparse  segment.Sparse
	times   timeindex.Builder

	scheduled bool // see [batch.TierRow.Scheduled]
}

func newIndexer(base uint64) *indexer {
	return &indexer{cursor: segment.Cursor{Sequence: base, Fresh: true}, summary: segment.Summary{Base: base, Size: segment.HeaderSize}}
}

func (x *indexer) add(b batch.Batch) error {
	if x.cursor.Fresh {
		x.summary.BaseOffset, x.summary.FirstTime = b.BaseOffset(), b.AppendTime()
	}
	if err := x.cursor.Accept(b); err != nil {
		return err
	}
	x.sparse.Add(b, x.summary.Size)
	x.summary.Size += int64(len(b))
	x.scheduled = x.scheduled || b.Scheduled()
	return x.times.Add(b)
}

// finish returns the object, without its checksum.
func (x *indexer) finish(name tier.Name) *object {
	sum, end := x.summary, x.cursor
	sum.Next, sum.NextOffset = end.Sequence, end.Offset
	sum.Generation, sum.LastTime = end.Generation, end.AppendTime
	index := segment.Index{ID: name.Log, Shard: name.Shard, Summary: sum, Entries: x.sparse.Sealed()}
	indexes := index.Append(nil)
	row := batch.TierRow{
		FromSequence: sum.Base, ToSequence: sum.Next, Generation: name.Generation,
		FromOffset: sum.BaseOffset, ToOffset: sum.NextOffset,
		FirstAppendTime: sum.FirstTime, LastAppendTime: sum.LastTime, MaxTimestamp: x.times.MaxMillis(),
		SegmentBytes: sum.Size, IndexBytes: int64(len(indexes)), Scheduled: x.scheduled,
	}
	times := x.times.Encode(name.Log, name.Shard, row)
	row.TimeIndexBytes = int64(len(times))
	return &object{row: row, indexes: append(indexes, times...)}
}

// errChanged means that a repair has replaced the segment with another replica's, whose bytes differ.
var errChanged = errors.New("the segment has changed during its upload")

// batches reads the batches of a source a second time, as a stream. It withholds the last ones unless all
// are as in the first read.
type batches struct {
	ctx    context.Context //nolint:containedctx // Read takes none
	source *source
	want   uint64 // see [object.batches]
	hash   *xxhash.Digest
	next   uint64 // sequence after run
	run    []byte // not yet returned
	err    error  // why the log could not be read; a store may not pass it on
}

func (r *batches) Read(p []byte) (int, error) {
	if len(r.run) == 0 && r.err == nil {
		if r.next == r.source.name.To {
			return 0, io.EOF
		}
		r.run, r.err = r.readRun()
	}
	n := copy(p, r.run)
	r.run = r.run[n:]
	return n, r.err
}

func (r *batches) readRun() (run []byte, err error) {
	defer r.source.job.End() // the store may block
	run, r.next, err = r.source.read(r.ctx, r.next)
	if err != nil {
		return nil, err
	}
	_, _ = r.hash.Write(run) // it never fails
	if r.next == r.source.name.To && r.hash.Sum64() != r.want {
		return nil, errChanged
	}
	return run, nil
}
