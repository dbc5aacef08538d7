// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"bytes"
	"io"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file decides which entries of a damaged journal may be written to their segments.
//
// A hole may have held entries and voids of any shard. The rules rely on one property of a log: a
// batch's sequence and generation determine all earlier batches.
//
//  1. A shard's entries are kept only as far back as they provably belong to one history.
//  2. They never replace an intact batch, and never leave a gap in the segment.
//  3. A shard is whole if the filter spares it. Otherwise it needs an entry or a void after the last
//     hole, and its segment must then reach the end of its entries. Any other shard may have lost
//     batches, and must be marked.
//
// If a hole held the void of a truncation and nothing was flushed afterwards, the truncated batches
// return. The copy is then as it was before the truncation, and rule 3 marks it.

// Remains is what a damaged journal still shows of one shard.
type Remains struct {
	Entries []Entry // entries of one segment, ascending; empty after a void

	current     bool // no hole follows the last entry or void
	mayBeVoided bool // a hole that may have held a void follows the last entry
	frame       int  // index of the last entry's frame
}

// Spared returns the remains of a shard that did not depend on the journal; see [Spares]. Its entries
// must not be used: its segment has them, or was truncated since.
func Spared() *Remains { return &Remains{current: true} }

// Remains returns what the readable frames show of each shard that they name.
func (s *ReadableFrames) Remains() map[Key]*Remains {
	lastHole, lastVoidHole := -1, -1
	for i, f := range s.Frames {
		if f.IsHole() {
			lastHole = i
		}
		if f.IsHole() && f.Position < s.proven { // a void takes effect only once the header proves it
			lastVoidHole = i
		}
	}
	shards := map[Key]*Remains{}
	previousHole := -1
	for i, f := range s.Frames {
		if f.IsHole() {
			previousHole = i
		}
		for _, e := range f.Entries {
			r := shards[e.Key]
			// Rule 1: a void or another history discards the shard's earlier entries.
			if r == nil || e.IsVoid() || !r.continuedBy(e, previousHole > r.frame) {
				r = &Remains{}
				shards[e.Key] = r
			}
			if !e.IsVoid() {
				r.Entries = append(r.Entries, e)
			}
			r.current = i > lastHole
			r.mayBeVoided = i < lastVoidHole
			r.frame = i
		}
	}
	return shards
}

// continuedBy reports whether an entry belongs to the same history as the entries before it.
// afterHole means that a hole lies between them.
func (r *Remains) continuedBy(e Entry, afterHole bool) bool {
	if len(r.Entries) == 0 {
		return true
	}
	before := r.Entries[len(r.Entries)-1]
	if e.Base != before.Base { // the earlier segment was sealed or removed
		return false
	}
	if e.Position < before.Position+int64(len(before.Data)) { // the segment was truncated
		return false
	}
	// A hole may hide the void of a truncation, after which a new leader's batches would follow.
	last, _ := lastBatch(before.Data)
	return !afterHole || batch.Batch(e.Data).Generation() == last.Generation()
}

// Salvage is the decision about one shard's remains.
type Salvage struct {
	Write    *Tail // to be written to the segment and flushed; may be nil
	Stranded *Tail // intact batches that do not continue the segment; may be nil
	Whole    bool  // no flushed batch is missing once Write is in the segment
	// NextOffset is where the segment's records then end. It is zero if the segment was not read.
	NextOffset uint64
}

// WithoutSegment is the decision if the shard has no entries, or if their segment is missing, invalid
// or not the newest.
func (r *Remains) WithoutSegment() Salvage {
	if len(r.Entries) == 0 {
		return Salvage{Whole: r.current}
	}
	var s Salvage
	if !r.mayBeVoided { // otherwise the segment was probably sealed or removed
		for _, e := range r.Entries {
			s.Stranded = s.Stranded.with(e.Base, e.Position, e.Data)
		}
	}
	return s
}

// Continue decides which batches continue the shard's newest segment, of which scan describes the
// intact part. It fails only if file cannot be read.
func (r *Remains) Continue(file io.ReaderAt, scan segment.Scan) (Salvage, error) {
	var s Salvage
	cursor, end := scan.Cursor, scan.Summary.Size
	for _, e := range r.Entries {
		for position, b := range e.Batches() {
			if position < scan.Summary.Size {
				same, err := holds(file, scan.Summary.Size, position, b)
				if err != nil || !same { // the segment was truncated, so the entries were voided
					return Salvage{NextOffset: scan.Cursor.Offset}, err
				}
				// It is written again, because it may be only in the page cache.
				s.Write = s.Write.with(e.Base, position, b)
				continue
			}
			// After a truncation, another history may end at the same position by chance.
			first := position == scan.Summary.Size
			otherHistory := first && r.mayBeVoided && b.Generation() != cursor.Generation
			next := cursor
			err := next.Accept(b)
			if err != nil || position != end || otherHistory { // rule 2: it does not continue the segment
				s.Stranded = s.Stranded.with(e.Base, position, b)
				continue
			}
			s.Write = s.Write.with(e.Base, position, b)
			cursor = next
			end += int64(len(b))
		}
	}
	s.Whole = r.current && s.Stranded == nil // rule 3
	s.NextOffset = cursor.Offset
	return s, nil
}

// holds reports whether the first size bytes of a file have a batch at a position.
func holds(file io.ReaderAt, size, position int64, b batch.Batch) (bool, error) {
	stored := make([]byte, min(int64(len(b)), size-position))
	if n, err := file.ReadAt(stored, position); n < len(stored) {
		return false, err
	}
	return bytes.Equal(stored, b), nil
}
