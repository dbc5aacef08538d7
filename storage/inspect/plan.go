// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/recovery"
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

// plan is what a repair is going to do.
type plan struct {
	changes []change
	saves   []save
	gaps    []storage.Gap // including those of earlier repairs
	losses  []Loss
	resume  *file // the segment that the next start replays; nil if no checkpoint is readable
	// needsOlder means that segments before the oldest file were part of the state that the log returns to.
	needsOlder bool
}

// change is a planned modification of a segment file.
type change struct {
	f      *file
	keep   int64 // bytes that stay; 0 removes the file
	header bool  // its header is written again
}

// save is a run of intact batches after damage, to be copied into a new segment.
type save struct {
	f *file
	r intactRange
}

// piece is a run that the repair keeps.
type piece struct {
	intactRange
	f *file
}

// plan keeps each segment's batches up to the damage and, in sealed segments, the intact runs after
// it. Missing ranges become gaps. The log can resume only from a readable checkpoint, so trailing
// pieces without one are deleted.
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
	pieces := s.pieces(last)
	lost := last != nil && last.verdict.Action == recovery.Refuse
	if lost && last.scan.HeaderErr != nil && last.scan.Damage == nil && last.scan.Checkpoint != 0 {
		lost = false // only its header is damaged, and that is written again
	}
	lost = lost || s.marked != nil || s.missingEnd() != nil
	for len(pieces) > 0 && !pieces[len(pieces)-1].checkpoint {
		pieces, lost = pieces[:len(pieces)-1], true
	}
	p := &plan{}
	if len(pieces) > 0 {
		p.resume = pieces[len(pieces)-1].f
	}
	p.needsOlder = s.needsOlder(p.resume)
	p.fill(s, pieces, lost)
	return p, nil
}

// needsOlder reports whether the files begin too late for a log that resumes from a segment, or from none.
func (s *findings) needsOlder(resume *file) bool {
	if len(s.found) == 0 || s.report().Sound {
		return false
	}
	return s.beforeGaps(s.found[0].base) > startOf(resume)
}

// startOf returns the sequence from which the files must hold a log that resumes from a segment, or from none.
func startOf(resume *file) uint64 {
	if resume == nil {
		return 0
	}
	return resume.start.Start.Sequence
}

func (s *findings) pieces(last *file) []piece {
	var out []piece
	for _, f := range s.found {
		if f.incomplete {
			continue
		}
		x := f.scan.Summary
		if f.scan.Cursor.Sequence > f.base {
			out = append(out, piece{f: f, intactRange: intactRange{
				from: x.Base, to: x.Next, fromOff: x.BaseOffset, toOff: x.NextOffset, pos: segment.HeaderSize, end: x.Size,
				generation: x.Generation, time: x.LastTime, checkpoint: f.scan.Checkpoint != 0 || !f.whole, main: true,
			}})
		}
		for _, r := range f.runs {
			if f != last && !s.covered(f, r) {
				out = append(out, piece{f: f, intactRange: r})
			}
		}
	}
	slices.SortFunc(out, func(a, b piece) int { return cmp.Compare(a.from, b.from) })
	return out
}

// covered reports whether an earlier repair already copied part of the run to another file.
func (s *findings) covered(f *file, r intactRange) bool {
	return slices.ContainsFunc(s.found, func(g *file) bool {
		return g != f && g.base < r.to && r.from < g.scan.Cursor.Sequence
	})
}

// fill turns pieces into changes of files and gaps between them.
func (p *plan) fill(s *findings, pieces []piece, lost bool) {
	kept := map[*file]int64{}
	for _, x := range pieces {
		if x.main {
			kept[x.f] = x.end
		} else {
			p.saves = append(p.saves, save{x.f, x.intactRange})
		}
	}
	for _, f := range s.found {
		keep, damaged := kept[f], f.verdict.Action == recovery.Refuse || f.verdict.Action == recovery.Cut && s.marked != nil
		switch {
		case f.incomplete && !lost:
		case f.incomplete, keep == 0:
			p.changes = append(p.changes, change{f: f})
		case damaged && keep < f.size, f.scan.HeaderErr != nil:
			p.changes = append(p.changes, change{f: f, keep: keep, header: f.scan.HeaderErr != nil})
		}
	}
	for i := 1; i < len(pieces); i++ {
		a, b := pieces[i-1], pieces[i]
		if a.to != b.from {
			p.gap(s, storage.Gap{
				FromSequence: a.to, ToSequence: b.from, FromOffset: a.toOff, ToOffset: b.fromOff, Generation: a.generation, AppendTime: a.time,
			}, false)
		}
	}
	if lost {
		from := uint64(0)
		if n := len(pieces); n > 0 {
			from = pieces[n-1].f.base
		}
		g := s.end(from)
		if n := len(pieces); n > 0 {
			g.FromSequence, g.FromOffset = pieces[n-1].to, pieces[n-1].toOff
		} else if len(s.found) > 0 {
			g.FromSequence, g.FromOffset = s.found[0].base, s.found[0].scan.Summary.BaseOffset
		} else if m := s.missingEnd(); m != nil {
			g.FromSequence, g.FromOffset = m.Sequence, m.Offset
		}
		p.gap(s, g, true)
	}
	if p.resume != nil {
		p.leadingGap(s, pieces[0].intactRange, p.resume.start.Start)
		p.noteUndoneStart(s)
	}
}

// noteUndoneStart points out a trim or retention whose entry the repair deletes.
func (p *plan) noteUndoneStart(s *findings) {
	latest := uint64(0)
	for _, f := range s.found {
		latest = max(latest, f.startOffset)
	}
	for i := range p.losses {
		if l := &p.losses[i]; l.AtMost && latest > p.resume.keptStartOffset {
			l.Reason += fmt.Sprintf("; the log also forgets that it began at offset %d, so trim it to there again", latest)
		}
	}
}

// needsFetch reports whether the log's store should have some of what the plan would lose.
func (p *plan) needsFetch(s *findings) bool {
	if p.needsOlder {
		return s.tiered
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

// leadingGap records the loss of everything between the first batch that the files must hold, and the
// first that stays. The archive of a tiered log is before both.
func (p *plan) leadingGap(s *findings, first intactRange, start batch.LogStart) {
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
	p.gap(s, storage.Gap{
		FromSequence: start.Sequence, ToSequence: first.from, FromOffset: min(start.Offset, first.fromOff), ToOffset: first.fromOff,
	}, false)
}

// gap records a gap, unless an earlier repair did. atMost marks the gap at the end of the log.
func (p *plan) gap(s *findings, g storage.Gap, atMost bool) {
	if p.gaps == nil {
		p.gaps = append([]storage.Gap{}, s.gaps...)
	}
	for i, old := range p.gaps {
		if old.FromSequence != g.FromSequence {
			continue
		}
		// Keep an earlier repair's final gap, which was computed from more data, unless the log has
		// grown since.
		if old.ToSequence == g.ToSequence || atMost && !slices.ContainsFunc(s.found, func(f *file) bool { return f.base >= old.ToSequence }) {
			return
		}
		p.gaps = slices.Delete(p.gaps, i, i+1)
		break
	}
	g.Reason = "damaged data deleted by a repair"
	for _, problem := range s.report().Problems {
		if problem.Severity == Damage && problem.Sequence >= g.FromSequence && problem.Sequence < g.ToSequence {
			g.Reason = problem.Reason
			break
		}
	}
	p.gaps = append(p.gaps, g)
	slices.SortFunc(p.gaps, func(a, b storage.Gap) int { return cmp.Compare(a.FromSequence, b.FromSequence) })
	p.losses = append(p.losses, Loss{
		FromSequence: g.FromSequence, ToSequence: g.ToSequence, FromOffset: g.FromOffset, ToOffset: g.ToOffset,
		AtMost: atMost, Reason: g.Reason,
	})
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
	for _, f := range s.found {
		x, y := f.scan.Summary, f.scan.Beyond
		g.ToSequence, g.ToOffset = max(g.ToSequence, f.base, x.Next, y.Next, y.Flushed), max(g.ToOffset, x.NextOffset, y.Offset)
		g.Generation, g.AppendTime = max(g.Generation, x.Generation), max(g.AppendTime, x.LastTime)
		for _, r := range f.runs {
			g.Generation, g.AppendTime = max(g.Generation, r.generation), max(g.AppendTime, r.time)
		}
	}
	unread := int64(0)
	if s.marked != nil {
		unread = maxSegmentBytes
	}
	if g.ToSequence < s.flushed.Length { // files are missing or shortened, by an unknown amount
		g.ToSequence, g.ToOffset, unread = s.flushed.Length, max(g.ToOffset, s.flushed.NextOffset), maxSegmentBytes
	}
	if g.ToOffset < s.skipped { // a skip may be unreadable, so the number of lost records is unknown too
		g.ToOffset, unread = s.skipped, maxSegmentBytes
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
