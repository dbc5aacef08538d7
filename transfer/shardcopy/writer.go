// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// ErrInvalid means that an event is malformed, or does not continue the copy. The writer stays usable.
var ErrInvalid = errors.New("the broker sent invalid data")

// ErrLost means that the leader's log begins after batches that the copy has, although no committed entry
// has deleted them. The writer stays usable.
var ErrLost = errors.New("the primary has lost batches that the copy has")

// Writer appends one shard's events to its directory. It is not safe for concurrent use.
//
// After a restart of the feed, the new segments have higher sequences than the old ones. Both ranges
// therefore share the directory, until the caller removes the old one.
type Writer struct {
	// Holds, if set, reports whether the caller's copy has a live batch in a range of sequences. [Writer.Apply]
	// then refuses to follow a loss of them, with [ErrLost].
	Holds func(from, to uint64) bool

	fsys vfs.FS
	dir  string
	ref  control.ShardRef

	end     Range          // range of all that was written
	cursor  segment.Cursor // at end
	stable  Range          // the latest value of end outside a checkpoint
	restart bool           // the next batch or gap begins a new range
	bases   []uint64       // base sequences of the segment files, ascending
	changes Changes
}

// Changes lists the files that a writer has changed.
type Changes struct {
	Unflushed []string // files and directories, for [disk.Flush]
	Sealed    []uint64 // base sequences of segments, for [WriteIndex]
}

// NewWriter returns a writer that continues a range. bases is the result of [Trim]. The parent of dir's
// parent must exist durably.
func NewWriter(fsys vfs.FS, dir string, ref control.ShardRef, at Range, bases []uint64) *Writer {
	return &Writer{fsys: fsys, dir: dir, ref: ref, end: at, stable: at, cursor: cursorAt(&at), bases: bases}
}

func cursorAt(r *Range) segment.Cursor {
	return segment.Cursor{Sequence: r.Length, Offset: r.Offset, Generation: r.Generation, Fresh: r.Digest == 0}
}

// Resume returns the request for the events that follow the copy.
func (w *Writer) Resume(id uint64) *wire.CopyFrom {
	w.restart = false // another leader may still have the batches
	return &wire.CopyFrom{
		Log: w.ref.Log, Shard: w.ref.Shard, ID: id,
		Sequence: w.end.Length, Offset: w.end.Offset, Generation: w.end.Generation, Digest: w.end.Digest,
	}
}

// Range returns what was written, without an incomplete checkpoint.
func (w *Writer) Range() Range { return w.stable }

// TakeChanges returns the changes since the last call.
func (w *Writer) TakeChanges() Changes {
	c := w.changes
	w.changes = Changes{}
	return c
}

// RemoveOthers deletes the segments that are neither in the given ranges nor in the writer's.
func (w *Writer) RemoveOthers(keep ...Range) (err error) {
	keep = append(keep, w.stable, w.end)
	for _, base := range w.bases {
		if !anyHas(keep, base) {
			w.changes.Unflushed = slices.DeleteFunc(w.changes.Unflushed, func(name string) bool { return name == segmentPath(w.dir, base) })
		}
	}
	w.bases, err = removeOthers(w.fsys, w.dir, w.bases, keep)
	return err
}

// Apply stores an event, and ignores those that do not concern segments. If a batch is of a later release,
// it returns [storage.ErrNewerFormat]. After an error of the disk, the writer must be discarded.
func (w *Writer) Apply(e *wire.CopyEvent) error {
	switch e.Kind {
	case wire.FeedRestart:
		w.restart = true
	case wire.FeedGap:
		return w.skip(e.Data)
	case wire.FeedReached:
		return w.reach(e.Value)
	case wire.FeedBatches:
		for run := e.Data; len(run) > 0; {
			n, err := w.appendSome(run)
			if err != nil {
				return err
			}
			run = run[n:]
		}
	default:
	}
	return nil
}

// appendSome writes the first batches of run with one write, and returns their size.
func (w *Writer) appendSome(run []byte) (size int, _ error) {
	end, cursor := w.end, w.cursor
	var start storage.StartFinder
	var last batch.Batch
	for size < len(run) {
		b, err := check(run[size:])
		if err != nil {
			return 0, err
		}
		if size > 0 && b.IsCheckpointStart() {
			break
		}
		if size == 0 && w.restart && b.Sequence() > end.Length {
			end = Range{First: b.Sequence(), Length: b.Sequence()}
			cursor = cursorAt(&end)
		}
		inCheckpoint := b.IsCheckpointStart() || cursor.InCheckpoint()
		needed := max(end.Needed, start.Start.Sequence)
		if err := errors.Join(cursor.Accept(b), start.Visit(b)); err != nil {
			return 0, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		if inCheckpoint && !end.opensWith(batch.Batch(run)) {
			if err := w.checkRepeatedStart(needed, start.Start.Sequence); err != nil {
				return 0, err
			}
		}
		last = b
		size += len(b)
	}
	// A segment that a repair has salvaged follows a gap, and has no checkpoint.
	if first := batch.Batch(run); first.IsCheckpointStart() || end.Digest == 0 {
		if err := w.roll(&end); err != nil {
			return 0, err
		}
	}
	if err := w.write(&end, vfs.FS.OpenFile, run[:size]); err != nil {
		return 0, err
	}
	end.Length, end.Offset, end.Generation = cursor.Sequence, cursor.Offset, cursor.Generation
	end.Digest = wire.BatchDigest(last)
	end.Needed = max(end.Needed, start.Start.Sequence)
	w.moveTo(end, cursor)
	return size, nil
}

// opensWith reports whether a run of batches belongs to the range's oldest segment.
func (r *Range) opensWith(first batch.Batch) bool {
	return r.Size == 0 || (r.Tail == r.First && !first.IsCheckpointStart())
}

// checkRepeatedStart compares the start in a checkpoint with the one that the entries before it have set.
//
// A trim, retention and compaction each move the start by an entry of their own, which later checkpoints
// repeat. Only a leader that has found its oldest files missing raises it in a checkpoint.
func (w *Writer) checkRepeatedStart(decided, repeated uint64) error {
	if repeated > decided && w.Holds != nil && w.Holds(decided, repeated) {
		return fmt.Errorf("%w: it begins at batch %d instead of %d", ErrLost, repeated, decided)
	}
	return nil
}

func (w *Writer) moveTo(end Range, cursor segment.Cursor) {
	w.end, w.cursor = end, cursor
	w.restart = false
	if !cursor.InCheckpoint() {
		w.stable = end
	}
}

// check returns the first batch of run, if this release can replay it.
func check(run []byte) (batch.Batch, error) {
	b, err := batch.CheckStored(run)
	if err == nil {
		_, err = b.Entries()
	}
	switch {
	case err == nil:
		return b, nil
	case errors.Is(err, batch.ErrVersion), errors.Is(err, batch.ErrUnknownEntry), errors.Is(err, batch.ErrAttributes):
		return nil, fmt.Errorf("a batch was %w: %w", storage.ErrNewerFormat, err)
	}
	return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
}

// roll creates a segment at the end of a range.
func (w *Writer) roll(end *Range) error {
	if end.Size > 0 {
		w.changes.Sealed = append(w.changes.Sealed, end.Tail)
	} else {
		if err := disk.MkdirAll(w.fsys, w.dir); err != nil {
			return err
		}
		w.changed(filepath.Dir(w.dir))
		w.changed(filepath.Dir(filepath.Dir(w.dir)))
		end.First = end.Length
	}
	w.changed(w.dir)
	end.Tail, end.Size = end.Length, 0
	w.bases = append(w.bases, end.Tail)
	return w.write(end, disk.Create, segment.Header{ID: w.ref.Log, Shard: w.ref.Shard, Base: end.Tail}.Append(nil))
}

func (w *Writer) write(end *Range, open func(vfs.FS, string) (vfs.File, error), data []byte) error {
	name := segmentPath(w.dir, end.Tail)
	f, err := open(w.fsys, name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, end.Size)
	end.Size += int64(len(data))
	w.changed(name)
	return errors.Join(err, f.Close())
}

func (w *Writer) changed(name string) {
	if !slices.Contains(w.changes.Unflushed, name) {
		w.changes.Unflushed = append(w.changes.Unflushed, name)
	}
}

// skip records a range that a repair has deleted on the leader.
func (w *Writer) skip(text []byte) error {
	var g storage.Gap
	if err := json.Unmarshal(text, &g); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	end := w.end
	switch n := len(end.Gaps); {
	case g.ToSequence <= end.Length, g.FromSequence > end.Length && !w.restart:
		return fmt.Errorf("%w: a gap from %d to %d follows sequence %d", ErrInvalid, g.FromSequence, g.ToSequence, end.Length)
	case g.FromSequence > end.Length:
		end = Range{First: g.ToSequence}
	case n > 0 && end.Gaps[n-1].ToSequence == end.Length: // recovery expects one gap between two segments
		g.FromSequence, g.FromOffset = end.Gaps[n-1].FromSequence, end.Gaps[n-1].FromOffset
		end.Gaps = end.Gaps[:n-1]
	default: // batches that the copy has are kept, even if the leader has lost them
		g.FromSequence, g.FromOffset = end.Length, end.Offset
	}
	end.Gaps = append(slices.Clip(end.Gaps), g)
	end.Length, end.Offset, end.Generation = g.ToSequence, g.ToOffset, max(w.end.Generation, g.Generation)
	end.Digest = 0
	w.moveTo(end, cursorAt(&end))
	return nil
}

// reach moves the start of the range to the segment that holds the leader's local start.
func (w *Writer) reach(localStart uint64) error {
	if w.restart || w.stable.First != w.end.First {
		return fmt.Errorf("%w: its files have no committed checkpoint", ErrInvalid)
	}
	// The leader's word is not enough to delete data: the copy's own entries must agree.
	start := min(localStart, w.stable.Needed)
	for _, base := range w.bases {
		if base > start {
			break
		}
		if w.stable.Has(base) {
			w.stable.First, w.end.First = base, base
		}
	}
	w.stable, w.end = w.stable.withoutTrimGap(), w.end.withoutTrimGap()
	return nil
}
