// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"margay.dev/broker/internal/indexes/timeindex"
	"margay.dev/broker/shard"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	rangeBytes = 4 << 20
	indexMagic = "MARGAYIX"
	// An object's indexes take at most minTail bytes, plus one for every tailShare of the object.
	minTail   = 1 << 10
	tailShare = 512
)

// object is one uploaded segment.
type object struct {
	store tier.Store
	name  tier.Name
	size  int64

	joined   []byte // its bytes, if it was joined from parts and is not in the store
	admitted bool   // [storedShard.rows] has returned its row
	gone     error  // why [storedShard.readTails] has found it unusable

	// [object.readTail] sets these.
	row  batch.TierRow
	last uint64 // generation of its last batch
}

func (o *object) end() shard.LogStart { return endOf(o.row) }

func startOf(r batch.TierRow) shard.LogStart {
	return shard.LogStart{Sequence: r.FromSequence, Offset: r.FromOffset}
}

func endOf(r batch.TierRow) shard.LogStart {
	return shard.LogStart{Sequence: r.ToSequence, Offset: r.ToOffset}
}

// isGone reports whether an error shows that an object is unusable. Any other error may pass, and must fail
// the recovery instead of shortening the log.
func isGone(err error) bool {
	return errors.Is(err, tier.ErrDamaged) || errors.Is(err, tier.ErrNotFound)
}

func (o *object) damaged(why string) error {
	return fmt.Errorf("read %s: %w: %s", o.name, tier.ErrDamaged, why)
}

func (o *object) get(ctx context.Context, at, length int64) ([]byte, error) {
	if o.joined != nil {
		return o.joined[at:][:length], nil
	}
	ctx, cancel := wait.WithStallTimeout(ctx, callTimeout)
	defer cancel()
	return tier.GetExact(ctx, o.store, o.name.String(), at, length)
}

// readTail derives the object's row from its indexes, with one small request.
func (o *object) readTail(ctx context.Context) error {
	if o.row.Valid() || o.gone != nil {
		return o.gone
	}
	if o.size == 0 {
		return o.damaged("it is empty")
	}
	from := max(o.size-minTail-o.size/tailShare, 0)
	tail, err := o.get(ctx, from, o.size-from)
	if err != nil {
		return err
	}
	// Backwards, because a record may contain anything, even an index.
	for at := len(tail); ; {
		at = bytes.LastIndex(tail[:at], []byte(indexMagic))
		if at < 0 {
			return o.damaged("its indexes are unreadable")
		}
		if row, last, ok := parseIndexes(o.name, from+int64(at), tail[at:]); ok {
			o.row, o.last = row, last
			return nil
		}
	}
}

// parseIndexes returns the row of an object whose segment has a size, given the bytes after that.
func parseIndexes(name tier.Name, segmentBytes int64, data []byte) (row batch.TierRow, lastGeneration uint64, ok bool) {
	_, entries, err := segment.ParseIndexHeader(data)
	size := segment.IndexHeaderSize + entries*segment.EntrySize
	if err != nil || size > len(data) {
		return row, 0, false
	}
	index, err := tier.ParseIndex(name, tier.Layout{Segment: segmentBytes}, data[:size])
	if err != nil {
		return row, 0, false
	}
	sum := index.Summary
	row = batch.TierRow{
		FromSequence: name.From, ToSequence: name.To, Generation: name.Generation, Hash: name.Hash,
		FromOffset: sum.BaseOffset, ToOffset: sum.NextOffset, FirstAppendTime: sum.FirstTime, LastAppendTime: sum.LastTime,
		SegmentBytes: segmentBytes, IndexBytes: int64(size), TimeIndexBytes: int64(len(data) - size),
		Scheduled: true, // only the batches could show that it is not
	}
	row.MaxTimestamp, ok = timeindex.MaxMillisOf(name.Log, name.Shard, row, data[size:])
	return row, sum.Generation, ok && row.Valid()
}

// readerAt implements [io.ReaderAt].
type readerAt func(p []byte, at int64) (int, error)

func (f readerAt) ReadAt(p []byte, at int64) (int, error) { return f(p, at) }

// scan verifies all batches, and passes them to visit. It must follow [object.readTail].
func (o *object) scan(ctx context.Context, visit func(batch.Batch) error) error {
	window := segment.NewWindow(readerAt(func(p []byte, at int64) (int, error) {
		data, err := o.get(ctx, at, int64(len(p)))
		return copy(p, data), err
	}), o.row.SegmentBytes, rangeBytes)
	ranges := readerAt(func(p []byte, at int64) (int, error) { // a scan's own reads are too small for a store
		data, err := window.Bytes(at, len(p))
		return copy(p, data), err
	})
	scheduled := false
	scan, err := segment.Read(ranges, o.row.SegmentBytes, segment.Options{Base: o.name.From, Visit: func(b batch.Batch, _ int64) error {
		scheduled = scheduled || b.Scheduled()
		return visit(b)
	}})
	if err != nil {
		return err
	}
	if scan.Cursor.Sequence != o.name.To {
		return o.damaged(fmt.Sprintf("batch %d is unreadable", scan.Cursor.Sequence))
	}
	o.row.Scheduled = scheduled
	return nil
}

// replay passes all batches to an empty core.
func (o *object) replay(ctx context.Context, core *shard.Core) error {
	return o.scan(ctx, func(b batch.Batch) error {
		if b.Sequence() == o.name.From && !b.IsCheckpointStart() { // a repair has salvaged the segment
			return o.damaged("it has no checkpoint")
		}
		return core.Replay(b)
	})
}
