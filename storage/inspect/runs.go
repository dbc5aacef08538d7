// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file finds the intact batches after a segment's damage. A record can contain bytes that pass for a batch,
// such as a copy of a segment, and a repair must not make them part of the log. So:
//
//  1. If the size of a damaged batch is confirmed, its body is skipped unread.
//  2. Otherwise the next batch is searched for by its magic bytes, and must be able to follow the batches before
//     the damage.
//  3. An imitation found that way claims a sequence that a real batch has too, unless that batch is damaged as
//     well. Of two runs that contradict each other, [intactRange.outranks] keeps one.

// Positions in a batch's header (docs/formats/batch.md). A damaged header has no accessors.
const (
	magicAt     = 4
	sizeAt      = 52
	plainSizeAt = 88
	metaSizeAt  = 92

	batchMagic  = "MGB1"
	searchBytes = 256 << 10
)

// intactRange is a run of consecutive intact batches.
type intactRange struct {
	from, to       uint64 // sequences
	fromOff, toOff uint64
	pos, end       int64
	// The first batch's generation and append time, and the last one's.
	firstGeneration, generation uint64
	firstTime, time             int64
	start                       batch.LogStart // the latest in a batch outside a checkpoint

	checkpoint bool // it begins with a complete checkpoint
	main       bool // it begins its file
	certain    bool // it was found without a search, so it is no imitation
	atEnd      bool // only zeros follow it in its file
}

func rangeAt(b batch.Batch, pos int64) intactRange {
	r := intactRange{from: b.Sequence(), fromOff: b.BaseOffset(), pos: pos, firstGeneration: b.Generation(), firstTime: b.AppendTime()}
	r.extend(b, pos)
	return r
}

func (r *intactRange) extend(b batch.Batch, pos int64) {
	r.to, r.toOff, r.end = b.Sequence()+1, b.NextOffset(), pos+int64(len(b))
	r.generation, r.time = b.Generation(), b.AppendTime()
	r.start = laterStart(r.start, logStartIn(b))
}

// precedes reports whether next can come after r in one log, with or without batches between them.
func (r intactRange) precedes(next intactRange) bool {
	switch {
	case next.from < r.to, next.fromOff < r.toOff:
		return false
	case next.from == r.to && next.fromOff != r.toOff: // only a batch takes offsets
		return false
	}
	return next.firstGeneration >= r.generation && next.firstTime >= r.time
}

// precedesWithGap is like precedes, but requires a missing batch. Only a gap lets a segment begin without a checkpoint.
func (r intactRange) precedesWithGap(next intactRange) bool {
	return r.to < next.from && r.precedes(next)
}

// outranks reports whether r is more likely to be real than the earlier runs that contradict it.
func (r intactRange) outranks(earlier []intactRange) bool {
	var size int64
	for _, x := range earlier {
		if x.certain {
			return false
		}
		size += x.end - x.pos
	}
	// An imitation is confined to one batch, so it reaches the file's end only if that batch is the last.
	return r.atEnd || r.end-r.pos > size
}

// logStartIn returns the start that a batch moves the log to, or zero. A checkpoint only repeats one.
func logStartIn(b batch.Batch) (start batch.LogStart) {
	if b.IsCheckpoint() {
		return start
	}
	entries, _ := b.Entries() // findings.visit reports the error
	for _, e := range entries {
		if e, ok := e.(batch.LogStart); ok {
			start = e // only the last of a batch is one; see docs/formats/batch.md
		}
	}
	return start
}

func laterStart(a, b batch.LogStart) batch.LogStart {
	return batch.LogStart{Sequence: max(a.Sequence, b.Sequence), Offset: max(a.Offset, b.Offset)}
}

// runFinder reads one segment from its damage on.
type runFinder struct {
	w      *segment.Window
	size   int64
	before intactRange // the batches before the damage; there may be none

	sequence uint64 // sequence of the batch that is expected next, unless a search has intervened
	searched bool
	runs     []intactRange
	parts    []intactRange
}

// findRuns returns the runs after a scan's damage, and apart from them the intact parts of a damaged checkpoint.
func findRuns(r io.ReaderAt, scan segment.Scan) (runs, parts []intactRange, _ error) {
	d, c := scan.Damage, scan.Cursor
	f := runFinder{
		w: segment.NewWindow(r, scan.Size, searchBytes), size: scan.Size, sequence: d.Sequence,
		before: intactRange{to: d.Sequence, toOff: c.Offset, end: d.Position, generation: c.Generation, time: c.AppendTime},
	}
	var err error
	for pos := d.Position; pos < f.size; {
		if pos, err = f.pass(pos); err != nil {
			return nil, nil, err
		}
	}
	if n := len(f.runs); n > 0 {
		if f.runs[n-1].atEnd, err = f.w.Zero(f.runs[n-1].end); err != nil {
			return nil, nil, err
		}
	}
	if scan.Checkpoint != 0 { // a segment has only one
		f.parts = nil
	}
	return withoutContradictions(f.runs), f.parts, nil
}

// pass examines what is at pos, and returns the next position at which a batch may begin.
func (f *runFinder) pass(pos int64) (int64, error) {
	b, err := intactBatch(f.w, pos)
	if err != nil {
		return 0, err
	}
	if b != nil {
		f.take(b, pos)
		f.sequence = b.Sequence() + 1
		return pos + int64(len(b)), nil
	}
	size, err := f.confirmedSize(pos)
	if err != nil {
		return 0, err
	}
	if size > 0 {
		f.sequence++
		return pos + size, nil
	}
	f.searched = true
	return f.search(pos + 1)
}

// intactBatch returns the batch at pos, or nil if there is none with valid checksums.
func intactBatch(w *segment.Window, pos int64) (batch.Batch, error) {
	_, size, err := w.Head(pos)
	if _, damaged := segment.IsFault(err); damaged {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	raw, err := w.Bytes(pos, size)
	if err != nil {
		return nil, err
	}
	b, _ := batch.CheckStored(raw) // nil if it is damaged
	return b, nil
}

// confirmedSize returns the size of the damaged batch at pos, or 0 if nothing confirms it.
func (f *runFinder) confirmedSize(pos int64) (int64, error) {
	head, err := f.w.Bytes(pos, batch.HeaderSize)
	if err != nil || len(head) < batch.HeaderSize {
		return 0, err
	}
	le := binary.LittleEndian
	declared := int64(le.Uint32(head[sizeAt:]))
	// The sum of the sections is the size too, unless the body is compressed.
	sum := batch.HeaderSize + int64(le.Uint32(head[metaSizeAt:])) + int64(le.Uint32(head[plainSizeAt:]))
	misplaced := segment.Assigned(head) && batch.Batch(head).Sequence() != f.sequence
	// After a search, the header may be that of an imitation, whose size can reach beyond its record.
	if !f.searched && !misplaced && (declared == sum || pos+declared == f.size) {
		return declared, nil
	}
	for _, size := range [...]int64{declared, sum} {
		if size < batch.HeaderSize || pos+size+batch.HeaderSize > f.size {
			continue
		}
		next, err := f.w.Bytes(pos+size, batch.HeaderSize)
		if err != nil {
			return 0, err
		}
		if segment.Assigned(next) && batch.Batch(next).Sequence() == f.sequence+1 {
			return size, nil
		}
	}
	return 0, nil
}

// search returns the first position from pos on that has a batch's magic bytes, or else the file's size.
func (f *runFinder) search(pos int64) (int64, error) {
	const step = 4 << 10 // far below the window's size, so that most steps read nothing
	for ; pos+batch.HeaderSize <= f.size; pos += step {
		chunk, err := f.w.Bytes(pos+magicAt, step+len(batchMagic)-1)
		if err != nil {
			return 0, err
		}
		if i := bytes.Index(chunk, []byte(batchMagic)); i >= 0 {
			return pos + int64(i), nil
		}
	}
	return f.size, nil
}

// take adds an intact batch to the runs, unless it cannot be the log's.
func (f *runFinder) take(b batch.Batch, pos int64) {
	r := rangeAt(b, pos)
	r.certain = !f.searched
	// The missing batches must fit between the damage and this one, unless their bytes are gone altogether.
	fits := pos == f.before.end || r.from-f.before.to <= uint64(pos-f.before.end)/batch.HeaderSize
	if !f.before.precedesWithGap(r) || !fits || b.Flushed() > r.from || r.toOff < r.fromOff {
		return
	}
	if b.IsCheckpoint() { // no segment may begin in the middle of one
		if len(f.runs) == 0 {
			f.parts = append(f.parts, r)
		}
		return
	}
	if n := len(f.runs); n > 0 {
		if last := &f.runs[n-1]; last.end == pos && last.to == r.from && last.precedes(r) {
			last.extend(b, pos)
			return
		}
	}
	f.runs = append(f.runs, r)
}

// withoutContradictions returns runs that can follow each other, in the order of their positions.
func withoutContradictions(runs []intactRange) (kept []intactRange) {
	for _, r := range runs {
		agreed := len(kept)
		for agreed > 0 && !kept[agreed-1].precedesWithGap(r) {
			agreed--
		}
		if r.outranks(kept[agreed:]) {
			kept = append(kept[:agreed], r)
		}
	}
	return slices.Clip(kept)
}
