// SPDX-License-Identifier: Apache-2.0

// Package lostcopy decides which segments of a copy that was set aside are redundant, given the
// shard's new copy. It does no I/O of its own.
//
// The rules rely on one property of a log: a batch's sequence and generation determine all earlier
// batches. If the new copy has committed a segment's anchor, a majority holds that segment's batches,
// and the new copy has just read them from the leader. There are two exceptions: the batches in a
// repair's gap, and those before the log's start.
package lostcopy

import (
	"slices"

	"margay.dev/wire/batch"
)

// Batch identifies a batch.
type Batch struct {
	Sequence, Generation, Offset uint64
	AppendTime                   int64
}

// Identify returns the identity of a stored batch.
func Identify(b batch.Batch) Batch {
	return Batch{b.Sequence(), b.Generation(), b.BaseOffset(), b.AppendTime()}
}

// Segment is one file of the old copy.
type Segment struct {
	Base uint64
	// Anchor is a batch of the old copy that no readable batch of the file follows.
	Anchor   Batch
	Readable bool // Anchor is set
	Empty    bool // it holds no batch, not even a damaged one

	differs bool // the new copy has committed another batch in the place of Anchor
}

// Copy is what remains of the old copy.
type Copy struct {
	Segments   []Segment
	generation uint64 // the highest that it had
}

// Add appends a segment.
func (c *Copy) Add(s Segment) {
	c.Segments = append(c.Segments, s)
	c.generation = max(c.generation, s.Anchor.Generation)
}

// Differs reports whether a segment is known to have batches of another history.
func (c *Copy) Differs() bool {
	return slices.ContainsFunc(c.Segments, func(s Segment) bool { return s.differs })
}

// Span is a range of sequences. To is exclusive.
type Span struct{ From, To uint64 }

// History is the new copy.
type History struct {
	Start, Committed uint64
	Gaps             []Span
	// CompleteSince is a generation from which on the history has lost no committed batch. It is zero if
	// that is unknown, or if the new copy may lack the records that were relocated from before Start.
	CompleteSince uint64
	// At returns a batch from Start up to Committed that is in no gap.
	At func(sequence uint64) (Batch, error)
}

// TakeRedundant removes the redundant segments from c, and returns their bases. They are valid even
// with an error.
func (c *Copy) TakeRedundant(h History) (bases []uint64, err error) {
	kept := c.Segments[:0]
	for _, s := range c.Segments {
		redundant := false
		if err == nil {
			redundant, err = c.isRedundant(&s, h)
		}
		if redundant {
			bases = append(bases, s.Base)
		} else {
			kept = append(kept, s)
		}
	}
	c.Segments = kept
	return bases, err
}

func (c *Copy) isRedundant(s *Segment, h History) (bool, error) {
	inGap := func(g Span) bool { return g.From <= s.Anchor.Sequence && s.Base < g.To }
	switch {
	case s.Empty:
		return true, nil
	case !s.Readable, s.differs:
		return false, nil
	case s.Anchor.Sequence >= h.Committed, h.Start >= h.Committed:
		return false, nil
	case slices.ContainsFunc(h.Gaps, inGap): // it may have what the repair deleted
		return false, nil
	case s.Base < h.Start && (h.CompleteSince == 0 || c.generation < h.CompleteSince):
		// After a forced promotion or a repair, the start may have skipped batches that were never deleted.
		return false, nil
	case s.Anchor.Sequence < h.Start: // a committed log start has deleted it
		first, err := h.At(h.Start)
		return err == nil && s.Anchor.Generation <= first.Generation, err
	}
	b, err := h.At(s.Anchor.Sequence)
	if err != nil {
		return false, err
	}
	s.differs = b != s.Anchor
	return !s.differs, nil
}
