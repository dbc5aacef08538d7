// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"iter"
	"sort"

	"margay.dev/wire/batch"
)

// RowLimit is the most rows that a manifest holds. Every checkpoint repeats them, and then takes about the
// share of a segment of the default size that [sequencer.rollFor] allows.
const RowLimit = 1 << 18

// Manifest is the committed list of a tiered shard's segments in the object store. It never changes, so
// any goroutine may read it. Its methods accept a nil Manifest, which has no rows.
//
// A view with a new manifest is published before any file is deleted. A reader that finds a file gone must
// therefore load the view after that, and then finds the batch in a row, in a hole or below Start.
type Manifest struct {
	Start      LogStart // start of the log
	LocalStart LogStart // start of the files; never before Start
	// Rows are in order and do not overlap. Each ends after Start, and the first may begin before it. They
	// may reach beyond LocalStart.
	Rows  []batch.TierRow
	Bytes int64 // sum of the rows' SegmentBytes
}

// Hole is a range of a tiered log that is neither in a row nor in the files. Only a repair, a forced
// promotion or an [AcceptLoss] leaves one.
type Hole struct{ From, To LogStart }

// Tiered reports whether the log's settings enable tiering, or the shard has ever used it.
func (v View) Tiered() bool { return v.Manifest != nil }

// LocalStart returns the position from which the shard's files must hold the log.
func (v View) LocalStart() LogStart {
	if v.Manifest == nil {
		return v.Start
	}
	return v.Manifest.LocalStart
}

// NextUpload returns the index of the segment to upload next, if there is one. That is the oldest without
// a row, once the checkpoint after it has committed. segments lists the files, oldest first.
func (v View) NextUpload(segments []Segment) (index int, ok bool) {
	if v.Manifest == nil || len(v.Manifest.Rows) >= RowLimit {
		return 0, false
	}
	for i := 0; i+1 < len(segments); i++ {
		s := segments[i]
		if s.BaseSequence >= v.Manifest.End().Sequence && s.NextSequence > v.Manifest.LocalStart.Sequence {
			return i, segments[i+1].BaseSequence < v.Mark
		}
	}
	return 0, false
}

// End returns the position after the last row, or zero if there is none.
func (m *Manifest) End() LogStart {
	if m == nil || len(m.Rows) == 0 {
		return LogStart{}
	}
	return endOf(m.Rows[len(m.Rows)-1])
}

// Row returns the row that holds a sequence.
func (m *Manifest) Row(sequence uint64) (row batch.TierRow, ok bool) {
	row, ok = m.first(func(r *batch.TierRow) bool { return r.ToSequence > sequence })
	return row, ok && row.FromSequence <= sequence
}

// RowFromOffset returns the first row that ends after an offset. It begins after the offset if that is in
// a hole.
func (m *Manifest) RowFromOffset(offset uint64) (row batch.TierRow, ok bool) {
	return m.first(func(r *batch.TierRow) bool { return r.ToOffset > offset })
}

// RowFromTime returns the first row with a batch that was appended at or after t (us).
func (m *Manifest) RowFromTime(t int64) (row batch.TierRow, ok bool) {
	return m.first(func(r *batch.TierRow) bool { return r.LastAppendTime >= t })
}

// first returns the first row that matches. All later rows must match too.
func (m *Manifest) first(matches func(*batch.TierRow) bool) (row batch.TierRow, ok bool) {
	if m == nil {
		return row, false
	}
	i := sort.Search(len(m.Rows), func(i int) bool { return matches(&m.Rows[i]) })
	if i == len(m.Rows) {
		return row, false
	}
	return m.Rows[i], true
}

// Holes iterates over the holes, in order.
func (m *Manifest) Holes() iter.Seq[Hole] {
	return func(yield func(Hole) bool) {
		if m == nil {
			return
		}
		at := m.Start
		for _, r := range m.Rows {
			if r.FromSequence >= m.LocalStart.Sequence {
				break
			}
			if r.FromSequence > at.Sequence && !yield(Hole{From: at, To: later(at, startOf(r))}) {
				return
			}
			at = later(at, endOf(r))
		}
		if m.LocalStart.Sequence > at.Sequence {
			yield(Hole{From: at, To: m.LocalStart})
		}
	}
}

// Hole returns the hole that contains a sequence.
func (m *Manifest) Hole(sequence uint64) (Hole, bool) {
	for h := range m.Holes() {
		if h.From.Sequence <= sequence && sequence < h.To.Sequence {
			return h, true
		}
	}
	return Hole{}, false
}

func startOf(r batch.TierRow) LogStart { return LogStart{r.FromSequence, r.FromOffset} }
func endOf(r batch.TierRow) LogStart   { return LogStart{r.ToSequence, r.ToOffset} }

// later returns the later of two positions. It compares each part, because a trim may move a start's
// offset further than its sequence.
func later(a, b LogStart) LogStart {
	return LogStart{max(a.Sequence, b.Sequence), max(a.Offset, b.Offset)}
}
