// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/internal/recovery"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// Loss is a range that a repair deletes.
type Loss struct {
	FromSequence, ToSequence uint64 // ToSequence and ToOffset are exclusive
	FromOffset, ToOffset     uint64
	// AtMost means that the end is an upper bound, computed from the number of unreadable bytes.
	AtMost bool
	Reason string
}

func (l Loss) String() string {
	most := ""
	if l.AtMost {
		most = "at most "
	}
	return fmt.Sprintf("%soffsets %d to %d, sequences %d to %d (each end exclusive): %s",
		most, l.FromOffset, l.ToOffset, l.FromSequence, l.ToSequence, l.Reason)
}

// plan lists the changes that a repair will make.
type plan struct {
	pieces  []piece // the batches that stay, in order
	changes []change
	saves   []piece // the pieces that are copied into new segments
	// gaps is the new content of the gaps file, including the gaps of earlier repairs. It is nil if the
	// file stays as it is.
	gaps   []storage.Gap
	losses []Loss
	resume *file          // the newest segment with an intact checkpoint, or nil
	moved  batch.LogStart // the latest start that a piece moves the log to
	// beforeCheckpoint is the gap at whose end the repair writes a checkpoint, or nil if it writes none.
	beforeCheckpoint *storage.Gap
	// needsOlder means that segments before the oldest file were part of the state that the log returns to.
	needsOlder bool
}

// change is a planned modification of a segment file.
type change struct {
	f      *file
	keep   int64 // bytes that stay; 0 removes the file
	header bool  // the repair writes the file's header again
}

// piece is a run of intact batches that the repair keeps.
type piece struct {
	intactRange
	f *file
}

// ending describes what follows the last piece.
type ending struct {
	lost          bool // the log may have had further batches
	addCheckpoint bool // the repair appends a segment with a new checkpoint
}

func (e ending) hasGap() bool { return e.lost || e.addCheckpoint }

// plan keeps every intact batch, and makes gaps of the missing ranges. The log can resume only from a checkpoint,
// so one is added if the last piece has none.
func (s *findings) plan() (*plan, error) {
	if !s.known {
		return nil, errors.New("cannot identify the log from a segment header or the directory name")
	}
	for _, p := range s.report().Problems {
		if p.Severity == Unknown {
			return nil, fmt.Errorf("%s: %s; %s", p.File, p.Reason, p.Remedy)
		}
	}
	last := s.last()
	p := &plan{pieces: s.pieces(last)}
	lost := s.hasLostEnd(last)
	// The next start would finish the truncation, and so remove a new checkpoint. Only a replica truncates.
	for s.cut != nil && p.lacksCheckpoint() {
		p.pieces = p.pieces[:len(p.pieces)-1]
		lost = true
	}
	for _, x := range p.pieces {
		if x.checkpoint {
			p.resume = x.f
		}
		p.moved = laterStart(p.moved, x.start)
	}
	if len(s.found) > 0 && !s.report().Sound {
		p.needsOlder = s.beforeGaps(s.found[0].base) > p.startFor(p.resume).Sequence
	}
	// A group would wait forever for a message that is lost before the log's start, such as a relocated one.
	correctsGroups := s.hasGroups && s.cut == nil && p.hasNewHole(s)
	p.fill(s, ending{lost: lost, addCheckpoint: p.lacksCheckpoint() || correctsGroups})
	return p, nil
}

// hasLostEnd reports whether batches may be missing at the end of the log. last may be nil.
func (s *findings) hasLostEnd(last *file) bool {
	if s.marked != nil || s.missingEnd() != nil {
		return true
	}
	if last == nil || last.verdict.Action != recovery.Refuse {
		return false
	}
	// A damaged header loses nothing, because the repair writes it again.
	onlyHeader := last.scan.HeaderErr != nil && last.scan.Damage == nil && last.scan.Checkpoint != 0
	return !onlyHeader
}

// lacksCheckpoint reports whether the log could not resume from its last piece.
func (p *plan) lacksCheckpoint() bool {
	return len(p.pieces) > 0 && !p.pieces[len(p.pieces)-1].checkpoint
}

// hasNewHole reports whether batches are missing before one of the pieces, and no earlier repair has recorded that.
func (p *plan) hasNewHole(s *findings) bool {
	for i, x := range p.pieces {
		end := p.startFor(p.resume).Sequence
		if i > 0 {
			end = p.pieces[i-1].to
		}
		if s.beforeGaps(x.from) > end {
			return !s.report().Sound
		}
	}
	return false
}

// startFor returns the position from which the files must hold the log. resume is the segment with the
// newest checkpoint, or nil. A [Checkpointer] ignores a local start that follows damage.
func (p *plan) startFor(resume *file) batch.LogStart {
	if resume == nil {
		return p.moved
	}
	return laterStart(resume.start.Start, p.moved)
}

// pieces returns the leading batches of each segment, and the runs that fit between them.
func (s *findings) pieces(last *file) (pieces []piece) {
	kept := slices.DeleteFunc(slices.Clone(s.found), func(f *file) bool { return f.incomplete })
	for _, f := range kept {
		if f.scan.Batches > 0 {
			r := f.leading
			r.main = true
			r.checkpoint = f.scan.Checkpoint != 0
			pieces = append(pieces, piece{r, f})
		}
	}
	for _, f := range slices.Concat(kept, s.tails) {
		if f == last && !s.isDamaged(f) { // the runs are in a torn tail, which was never acknowledged
			continue
		}
		for _, r := range f.runs {
			if i, ok := s.indexOf(r, pieces); ok {
				pieces = slices.Insert(pieces, i, piece{r, f})
			}
		}
	}
	return pieces
}

// indexOf returns the index at which a run belongs among pieces. It reports false if the run must be left out.
func (s *findings) indexOf(r intactRange, pieces []piece) (i int, ok bool) {
	i, _ = slices.BinarySearchFunc(pieces, r.from, func(x piece, from uint64) int { return cmp.Compare(x.from, from) })
	switch {
	case slices.ContainsFunc(s.gaps, func(g storage.Gap) bool { return g.FromSequence < r.to && r.from < g.ToSequence }):
		// An earlier repair has accepted the run's loss.
	case slices.ContainsFunc(s.found, func(f *file) bool { return f.base == r.from }):
		// The run's new segment would replace that file, which may be an earlier repair's copy of the run.
	case i > 0 && !pieces[i-1].precedesWithGap(r): // it contradicts the previous piece
	case i < len(pieces) && !r.precedes(pieces[i].intactRange): // it contradicts the next piece
	default:
		return i, true
	}
	return 0, false
}

// isDamaged reports whether a segment has damage, as opposed to a torn tail.
func (s *findings) isDamaged(f *file) bool {
	return f.verdict.Action == recovery.Refuse || (f.verdict.Action == recovery.Cut && s.marked != nil)
}

// fill turns pieces into changes of files and gaps between them.
func (p *plan) fill(s *findings, end ending) {
	p.changeFiles(s, end)
	for i := 1; i < len(p.pieces); i++ {
		a, b := p.pieces[i-1], p.pieces[i]
		if a.to != b.from {
			p.addGap(s, storage.Gap{
				FromSequence: a.to, ToSequence: b.from, FromOffset: a.toOff, ToOffset: b.fromOff, Generation: a.generation, AppendTime: a.time,
			})
		}
	}
	if end.hasGap() {
		g := p.endWithGap(s)
		if end.addCheckpoint {
			p.beforeCheckpoint = &g
		}
	}
	if len(p.pieces) > 0 {
		p.addLeadingGap(s, p.pieces[0].intactRange, p.startFor(p.resume))
	}
}

// changeFiles lists the pieces to copy, and the segments to remove or rewrite.
func (p *plan) changeFiles(s *findings, end ending) {
	kept := map[*file]int64{}
	for _, x := range p.pieces {
		if x.main {
			kept[x.f] = x.end
		} else {
			p.saves = append(p.saves, x)
		}
	}
	// The next start leaves the segments before a gap as they are, so the repair must remove a torn tail itself.
	for _, f := range s.found {
		keep := kept[f]
		damaged := s.isDamaged(f) || (end.addCheckpoint && f.verdict.Action == recovery.Cut)
		switch {
		case f.incomplete && !end.hasGap(): // the next start removes it
		case f.incomplete, keep == 0:
			p.changes = append(p.changes, change{f: f})
		case damaged && keep < f.size, f.scan.HeaderErr != nil:
			p.changes = append(p.changes, change{f: f, keep: keep, header: f.scan.HeaderErr != nil})
		}
	}
}

// endWithGap records the loss of whatever may have followed the last piece, and returns the gap.
func (p *plan) endWithGap(s *findings) storage.Gap {
	if len(p.pieces) == 0 {
		g := s.end(0)
		if len(s.found) > 0 {
			g.FromSequence, g.FromOffset = s.found[0].base, s.found[0].scan.Summary.BaseOffset
		} else if m := s.missingEnd(); m != nil {
			g.FromSequence, g.FromOffset = m.Sequence, m.Offset
		}
		return p.addFinalGap(s, g)
	}
	x := p.pieces[len(p.pieces)-1]
	g := storage.Gap{FromSequence: x.to, FromOffset: x.toOff}
	if s.endsWith(x) {
		// Nothing is lost here. But no leader has written the checkpoint, and the gap marks this copy as repaired.
		g.ToSequence, g.ToOffset, g.Generation, g.AppendTime = x.to+1, x.toOff, x.generation, x.time
		g.Reason = "a repair has added a checkpoint"
		p.record(s, g)
		return g
	}
	end := s.end(x.f.base)
	g.ToSequence, g.ToOffset, g.Generation, g.AppendTime = end.ToSequence, end.ToOffset, end.Generation, end.AppendTime
	return p.addFinalGap(s, g)
}

// endsWith reports whether nothing suggests that the log was longer than its last piece.
func (s *findings) endsWith(x piece) bool {
	switch {
	case x.f != s.found[len(s.found)-1]:
		return false // the piece is not from the newest segment
	case s.marked != nil:
		return false // a damaged journal may have held later batches
	case s.flushed.Length > x.to:
		return false // later batches were flushed
	case slices.ContainsFunc(s.gaps, func(g storage.Gap) bool { return g.ToSequence > x.to }):
		return false // an earlier repair has seen a longer log
	case x.main:
		return !s.isDamaged(x.f)
	}
	return x.atEnd
}

// needsFetch reports whether the log's store should have some of what the plan would lose.
func (p *plan) needsFetch(s *findings) bool {
	if p.needsOlder {
		// Without a checkpoint, nothing shows that the log is not tiered.
		return s.tiered || p.resume == nil
	}
	for _, row := range s.rows {
		for _, l := range p.losses {
			if row.FromSequence < l.ToSequence && l.FromSequence < row.ToSequence {
				return true
			}
		}
	}
	return false
}

// addLeadingGap records the loss of everything between the first batch that the files must hold, and the
// first that stays. The archive of a tiered log is before both.
func (p *plan) addLeadingGap(s *findings, first intactRange, start batch.LogStart) {
	if p.gaps == nil && storage.MissingStart(s.fs, s.dir, s.gaps, start, first.from) == nil {
		return
	}
	gaps := p.gaps
	if gaps == nil {
		gaps = s.gaps
	}
	for _, g := range slices.Backward(gaps) {
		if g.ToSequence == first.from {
			first.from, first.fromOff = g.FromSequence, g.FromOffset
		}
	}
	if first.from <= start.Sequence {
		return
	}
	// The new gap covers the earlier ones before it.
	p.gaps = slices.DeleteFunc(append([]storage.Gap{}, gaps...), func(g storage.Gap) bool { return g.FromSequence < first.from })
	p.addGap(s, storage.Gap{
		FromSequence: start.Sequence, ToSequence: first.from, FromOffset: min(start.Offset, first.fromOff), ToOffset: first.fromOff,
	})
}

// addGap records a gap whose end is known, and its loss, unless an earlier repair did.
func (p *plan) addGap(s *findings, g storage.Gap) {
	p.adoptGaps(s)
	for _, old := range p.gaps {
		if old.FromSequence == g.FromSequence && old.ToSequence == g.ToSequence {
			return
		}
	}
	g.Reason = s.reasonFor(g)
	p.record(s, g)
	p.losses = append(p.losses, lossOf(g))
}

// addFinalGap is like [plan.addGap] for the gap at the end of the log, whose own end is an upper bound. It
// returns the gap that is recorded.
func (p *plan) addFinalGap(s *findings, g storage.Gap) storage.Gap {
	p.adoptGaps(s)
	for _, old := range p.gaps {
		// Keep an earlier repair's final gap, which was computed from more data, unless the log has
		// grown since.
		if old.FromSequence == g.FromSequence && (old.ToSequence == g.ToSequence || !s.continuesAfter(old)) {
			return old
		}
	}
	g.Reason = s.reasonFor(g)
	p.record(s, g)
	loss := lossOf(g)
	loss.AtMost = true
	p.losses = append(p.losses, loss)
	return g
}

// continuesAfter reports whether a segment or the flush note shows that the log has grown past a gap.
func (s *findings) continuesAfter(g storage.Gap) bool {
	return s.flushed.Length > g.ToSequence || slices.ContainsFunc(s.found, func(f *file) bool { return f.base >= g.ToSequence })
}

// reasonFor describes the first damage in a gap.
func (s *findings) reasonFor(g storage.Gap) string {
	for _, problem := range s.report().Problems {
		if problem.Severity == Damage && problem.Sequence >= g.FromSequence && problem.Sequence < g.ToSequence {
			return problem.Reason
		}
	}
	return "damaged data deleted by a repair"
}

func lossOf(g storage.Gap) Loss {
	return Loss{FromSequence: g.FromSequence, ToSequence: g.ToSequence, FromOffset: g.FromOffset, ToOffset: g.ToOffset, Reason: g.Reason}
}

// adoptGaps starts p.gaps as a copy of the earlier repairs' gaps, unless it is set.
func (p *plan) adoptGaps(s *findings) {
	if p.gaps == nil {
		p.gaps = append([]storage.Gap{}, s.gaps...) // slices.Clone would keep nil, which means no change
	}
}

// record adds a gap in place of the earlier ones within it. Recovery expects one gap between two segments.
func (p *plan) record(s *findings, g storage.Gap) {
	p.adoptGaps(s)
	p.gaps = slices.DeleteFunc(p.gaps, func(old storage.Gap) bool {
		return old.FromSequence >= g.FromSequence && old.ToSequence <= g.ToSequence
	})
	p.gaps = append(p.gaps, g)
	slices.SortFunc(p.gaps, func(a, b storage.Gap) int { return cmp.Compare(a.FromSequence, b.FromSequence) })
}

// minRecordMeta is the smallest encoded record: flags and timestamp delta (docs/formats/batch.md).
const minRecordMeta = 2

// maxSegmentBytes is the largest segment size that a log can have.
const maxSegmentBytes = 4 << 30

// end returns a gap that ends after every sequence and offset that this log can have used. It
// counts the readable batches, plus the most that could fit in the unreadable bytes of segments
// whose base is at least from.
func (s *findings) end(from uint64) storage.Gap {
	var g storage.Gap
	for _, old := range s.gaps {
		g.ToSequence, g.ToOffset = max(g.ToSequence, old.ToSequence), max(g.ToOffset, old.ToOffset)
		g.Generation, g.AppendTime = max(g.Generation, old.Generation), max(g.AppendTime, old.AppendTime)
	}
	for _, f := range slices.Concat(s.found, s.tails) {
		x, y := f.scan.Summary, f.scan.Beyond
		g.ToSequence, g.ToOffset = max(g.ToSequence, f.base, x.Next, y.Next, y.Flushed), max(g.ToOffset, x.NextOffset, y.Offset)
		g.Generation, g.AppendTime = max(g.Generation, x.Generation), max(g.AppendTime, x.LastTime)
		for _, r := range f.runs {
			g.ToSequence, g.ToOffset = max(g.ToSequence, r.to), max(g.ToOffset, r.toOff)
			g.Generation, g.AppendTime = max(g.Generation, r.generation), max(g.AppendTime, r.time)
		}
	}
	unread := int64(0)
	if s.marked != nil { // a damaged journal has lost an unknown number of batches
		unread = maxSegmentBytes
	}
	if g.ToSequence < s.flushed.Length { // files are missing or shortened, by an unknown amount
		g.ToSequence, g.ToOffset = s.flushed.Length, max(g.ToOffset, s.flushed.NextOffset)
		unread = maxSegmentBytes
	}
	if g.ToOffset < s.skipped { // a skip may be unreadable, so the number of lost records is unknown too
		g.ToOffset = s.skipped
		unread = maxSegmentBytes
	}
	for _, f := range s.found {
		end := f.scan.Summary.Size
		if n := len(f.runs); n > 0 {
			end = f.runs[n-1].end
		}
		if f.base >= from && f.whole && f.size > end {
			unread += f.size - end
		}
	}
	g.ToSequence += uint64(unread)/batch.HeaderSize + 1
	g.ToOffset += uint64(unread) / minRecordMeta
	return g
}

func (s *findings) path(base uint64) string { return path.Join(s.dir, segment.Name(base)) }
