// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"margay.dev/storage"
	"margay.dev/storage/internal/recovery"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Read examines a shard's directory. It returns an error only if reading fails; damage is described
// in the report. It sees the files as the next start would, after a replay of the journal; see
// [storage.ReplayedView].
func Read(fsys vfs.FS, dir string, o Options) (*Report, error) {
	s, err := look(fsys, dir, o)
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", dir, err)
	}
	return s.report(), nil
}

// findings is the result of reading a directory, including everything that a repair needs.
type findings struct {
	fs      vfs.FS
	dir     string
	o       Options
	id      batch.LogID
	shard   uint32
	known   bool // an intact header or the path identified the log
	gaps    []storage.Gap
	note    error   // error reading the gaps file
	cut     *uint64 // target length of an unfinished truncation
	found   []*file // oldest first
	tails   []*file // see [findings.readJournalTails]
	flushed storage.FlushNote
	skipped uint64                // see [storage.ReadSkipNote]
	marked  *storage.CorruptError // see [storage.JournalLostName]
	// rows are those that any intact batch names, even after damage, by the sequence after their last batch.
	rows   map[uint64]batch.TierRow
	tiered bool // an intact batch has a row or a local start
	// hasGroups means that an intact batch describes a consumer group.
	hasGroups bool
	done      int64
	total     int64
}

// file is one segment file.
type file struct {
	name       string
	base       uint64
	size       int64
	scan       segment.Scan
	whole      bool // it was read as a whole
	index      string
	runs       []intactRange // intact batches after damage
	parts      []intactRange // intact parts of the checkpoint after damage, which no run includes
	verdict    recovery.Verdict
	foreign    bool
	unknown    []Problem // control entries that this release does not know
	counts     counts
	incomplete bool                // the next start removes it
	offsetOK   bool                // its base offset is known
	start      storage.StartFinder // where the files must begin, at the end of its leading intact batches
	leading    intactRange         // the leading intact batches, if it was read as a whole
}

// counts are the records of a file; see Segment.
type counts struct{ records, expired, relocated uint64 }

func look(fsys vfs.FS, dir string, o Options) (*findings, error) {
	s, err := lookEvenIfEmpty(fsys, dir, o)
	if err == nil && len(s.found) == 0 && len(s.gaps) == 0 && s.note == nil {
		return nil, fmt.Errorf("the directory contains no segment files: %w", storage.ErrNotExist)
	}
	return s, err
}

func lookEvenIfEmpty(fsys vfs.FS, dir string, o Options) (*findings, error) {
	fsys, err := storage.ReplayedView(fsys, dir)
	if err != nil {
		return nil, err
	}
	s := &findings{fs: fsys, dir: path.Clean(dir), o: o, rows: map[uint64]batch.TierRow{}}
	names, err := fsys.List(s.dir)
	if err != nil {
		return nil, err
	}
	var damage *storage.CorruptError
	if s.gaps, err = storage.ReadGaps(fsys, s.dir); errors.As(err, &damage) {
		s.note = err
	} else if err != nil {
		return nil, err
	}
	if err := storage.CheckJournalLost(fsys, s.dir); err != nil && !errors.As(err, &s.marked) {
		return nil, err
	}
	if s.cut, err = storage.ReadCutNote(fsys, s.dir); err != nil {
		return nil, err
	}
	if s.flushed, err = storage.ReadFlushNote(fsys, storage.MarkerOf(s.dir)); err != nil {
		return nil, err
	}
	if s.skipped, err = storage.ReadSkipNote(fsys, storage.MarkerOf(s.dir)); err != nil {
		return nil, err
	}
	for _, name := range names {
		base, suffix, ok := segment.ParseName(name)
		if !ok || suffix != segment.Suffix {
			continue
		}
		info, err := fsys.Stat(path.Join(s.dir, name))
		if err != nil {
			return nil, err
		}
		s.found = append(s.found, &file{name: path.Join(s.dir, name), base: base, size: info.Size})
		s.total += info.Size
	}
	for i, f := range s.found {
		if err := s.read(f, i == len(s.found)-1); err != nil {
			return nil, fmt.Errorf("%s: %w", segment.Name(f.base), err)
		}
	}
	s.identify()
	s.judge()
	if err := s.readJournalTails(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *findings) read(f *file, newest bool) error {
	r, err := s.fs.OpenRead(path.Join(s.dir, segment.Name(f.base)))
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // nothing is written through it
	x := s.index(f, newest)
	if s.o.Quick && !newest && x != nil && indexMatches(r, x) {
		f.scan.Summary, f.scan.Size, f.offsetOK = x.Summary, f.size, true
		f.scan.Cursor = segment.Cursor{Sequence: x.Summary.Next, Offset: x.Summary.NextOffset}
		f.scan.Header, f.scan.HeaderErr = readHeader(r, f.size)
		if f.scan.HeaderErr == nil {
			s.tick(f.size)
			return nil
		}
	}
	f.whole = true
	visit := func(b batch.Batch, pos int64) error { return s.visit(f, b, pos) }
	stop := uint64(0)
	if s.cut != nil && f.base < *s.cut {
		stop = *s.cut
	}
	f.scan, err = segment.Read(r, f.size, segment.Options{
		Base: f.base, Stop: stop,
		Visit: func(b batch.Batch, pos int64) error {
			f.addLeading(b, pos)
			return errors.Join(f.start.Visit(b), visit(b, pos))
		},
		Beyond: visit,
	})
	if err == nil && f.scan.Damage != nil {
		f.runs, f.parts, err = findRuns(r, f.scan)
	}
	f.offsetOK = f.scan.Batches > 0
	if x != nil && f.index == "right" && x.Summary != f.scan.Summary {
		f.index = "wrong"
	}
	return err
}

func readHeader(r vfs.File, size int64) (segment.Header, error) {
	b, err := segment.NewWindow(r, size, 1).Bytes(0, segment.HeaderSize)
	if err != nil {
		return segment.Header{}, err
	}
	return segment.ParseHeader(b)
}

// indexMatches checks an index against the segment's last batch, as startup does.
func indexMatches(r vfs.File, x *segment.Index) bool {
	last := x.Entries[len(x.Entries)-1]
	b, n, err := segment.NewWindow(r, x.Summary.Size, 1).Head(last.Position)
	return err == nil && last.Position+int64(n) == x.Summary.Size && b.Sequence() == x.Summary.Next-1 &&
		b.Generation() == x.Summary.Generation
}

// index reads a segment's index and validates it as far as possible without the segment.
func (s *findings) index(f *file, newest bool) *segment.Index {
	f.index = "none"
	if newest {
		return nil
	}
	b, err := vfs.ReadFile(s.fs, path.Join(s.dir, segment.IndexName(f.base)), 1<<25)
	if err != nil {
		f.index = "missing"
		return nil
	}
	x, err := segment.ParseIndex(b)
	if err != nil || x.Summary.Base != f.base || x.Summary.Size != f.size {
		f.index = "wrong"
		return nil
	}
	f.index = "right"
	return x
}

func (s *findings) visit(f *file, b batch.Batch, pos int64) error {
	if b.IsControl() {
		entries, err := b.Entries()
		s.noteEntries(entries)
		if err != nil {
			severity, remedy := Damage, "a repair cannot help: the checksum is valid, so the data was invalid when written"
			if errors.Is(err, batch.ErrUnknownEntry) {
				severity, remedy = Unknown, "open it with the newer release"
			}
			f.unknown = append(f.unknown, Problem{
				Severity: severity, File: path.Join(s.dir, segment.Name(f.base)), Pos: pos, Sequence: b.Sequence(), Offset: b.BaseOffset(),
				Reason: err.Error(), Remedy: remedy,
			})
		}
	}
	f.counts.add(b)
	s.tick(int64(len(b)))
	if s.o.Visit != nil {
		return s.o.Visit(path.Join(s.dir, segment.Name(f.base)), pos, b)
	}
	return nil
}

func (s *findings) noteEntries(entries []batch.Entry) {
	for _, e := range entries {
		switch e := e.(type) {
		case batch.Group:
			s.hasGroups = true
		case batch.Uploaded:
			s.rows[e.ToSequence] = batch.TierRow(e)
			s.tiered = true
		case batch.LocalStart:
			s.tiered = true
		}
	}
}

func (c *counts) add(b batch.Batch) {
	n := uint64(b.Count())
	switch {
	case b.IsControl():
		return
	case b.IsCarried():
		c.relocated += n
		return
	case b.IsExpired():
		c.expired += n
	}
	c.records += n
}

const tickBytes = 16 << 20

func (s *findings) tick(n int64) {
	before := s.done
	s.done += n
	if s.o.Progress != nil && (s.done/tickBytes != before/tickBytes || s.done == s.total) {
		s.o.Progress(s.done, s.total)
	}
}

// addLeading adds one of the intact batches at the start of the file.
func (f *file) addLeading(b batch.Batch, pos int64) {
	if pos == segment.HeaderSize {
		f.leading = rangeAt(b, pos)
		return
	}
	f.leading.extend(b, pos)
}

// identify takes the log's id and shard from the first sound header, else from the directory's name.
func (s *findings) identify() {
	for _, f := range s.found {
		if f.scan.HeaderErr == nil && !s.known {
			s.id, s.shard, s.known = f.scan.Header.ID, f.scan.Header.Shard, true
		}
	}
	if !s.known {
		id, err := batch.ParseLogID(path.Base(path.Dir(s.dir)))
		shard, err2 := strconv.ParseUint(path.Base(s.dir), 10, 32)
		if errors.Join(err, err2) == nil {
			s.id, s.shard, s.known = id, uint32(shard), true
		}
	}
	for _, f := range s.found {
		h := f.scan.Header
		f.foreign = f.scan.HeaderErr == nil && (h.ID != s.id || h.Shard != s.shard || h.Base != f.base)
	}
}

// judge classifies every segment as recovery does, but continues after the first damaged one.
func (s *findings) judge() {
	floor, newest := s.flushed.Floor(s.gaps), true
	if s.cut != nil {
		floor = 0
	}
	next, nextOffset, nextKnown := uint64(0), uint64(0), false
	for _, f := range slices.Backward(s.found) {
		if s.cut != nil && f.base >= *s.cut {
			f.incomplete = true
			f.verdict = recovery.Verdict{
				Action: recovery.Drop, Sequence: f.base, Offset: f.scan.Summary.BaseOffset,
				Reason: fmt.Sprintf("a truncation to sequence %d was interrupted", *s.cut),
			}
			continue
		}
		if newest && s.isTail() { // it was flushed, and needs no checkpoint
			f.verdict, newest = recovery.Sealed(f.scan, f.scan.Cursor.Sequence, f.scan.Cursor.Offset), false
		} else if newest {
			f.verdict = recovery.Newest(f.scan, floor)
			if f.verdict.Action == recovery.Drop && !f.foreign {
				f.incomplete = true
				floor = max(floor, f.base)
				if g, ok := storage.GapEndingAt(s.gaps, f.base); ok {
					floor = g.FromSequence
				}
				continue
			}
			newest = false
		} else {
			if g, ok := storage.GapEndingAt(s.gaps, next); ok {
				next, nextOffset, nextKnown = g.FromSequence, g.FromOffset, true
			}
			if !nextKnown {
				nextOffset = f.scan.Cursor.Offset // the next segment's first batch cannot be read, so nothing contradicts
			}
			f.verdict = recovery.Sealed(f.scan, next, nextOffset)
		}
		next, nextOffset, nextKnown = f.base, f.scan.Summary.BaseOffset, f.offsetOK
	}
}

// isTail reports whether the directory holds batches that were truncated from a log, and no log.
func (s *findings) isTail() bool { return strings.HasSuffix(s.dir, storage.TailSuffix) }

// missingStart returns the damage if the oldest segments are missing, and otherwise nil.
func (s *findings) missingStart() *storage.CorruptError {
	// Without the newest batches, the entry that moved the start may be what is missing.
	last := s.last()
	if last == nil || !last.whole || last.verdict.Action > recovery.Cut || s.isTail() {
		return nil
	}
	return storage.MissingStart(s.fs, s.dir, s.gaps, last.start.Start, s.found[0].base)
}

// missingEnd returns the damage if only the gaps of earlier repairs are left of a longer log.
func (s *findings) missingEnd() *storage.CorruptError {
	floor := s.flushed.Floor(s.gaps)
	if len(s.found) > 0 || len(s.gaps) == 0 || s.cut != nil || floor == 0 {
		return nil
	}
	return storage.MissingAfterGap(s.dir, s.gaps[len(s.gaps)-1], floor)
}

// beforeGaps returns the sequence at which the batches before a segment end, if nothing more is lost.
func (s *findings) beforeGaps(base uint64) uint64 {
	for _, g := range slices.Backward(s.gaps) {
		if g.ToSequence == base {
			base = g.FromSequence
		}
	}
	return base
}

func (s *findings) report() *Report {
	r := &Report{Dir: s.dir, ID: s.id, Shard: s.shard, Gaps: s.gaps, Sound: s.note == nil}
	if s.note != nil {
		r.Problems = append(r.Problems, Problem{
			Severity: Damage, File: path.Join(s.dir, storage.GapsName), Reason: s.note.Error(), Remedy: "a repair rebuilds this file from the segments",
		})
	}
	if s.marked != nil {
		p := Problem{
			Severity: Damage, File: s.marked.File, Reason: s.marked.Reason,
			Remedy: "a repair keeps the intact records, and skips the offsets that may have been used after them",
		}
		if last := s.last(); last != nil {
			p.Sequence, p.Offset = last.scan.Cursor.Sequence, last.scan.Cursor.Offset
		}
		r.Problems = append(r.Problems, p)
	}
	if m := cmp.Or(s.missingStart(), s.missingEnd()); m != nil {
		r.Problems = append(r.Problems, Problem{
			Severity: Damage, File: m.File, Sequence: m.Sequence, Offset: m.Offset, Reason: m.Reason,
			Remedy: "restore the file, or let a repair record its loss; a replica that is still being rebuilt needs neither",
		})
	}
	for _, f := range s.found {
		c := max(0, f.scan.CheckpointEnd-segment.HeaderSize)
		r.Segments = append(r.Segments, Segment{
			File: segment.Name(f.base), Summary: f.scan.Summary, Bytes: f.size, Read: f.whole, Batches: f.scan.Batches,
			Records: f.counts.records, Expired: f.counts.expired, Carried: f.counts.relocated, Checkpoint: c, Index: f.index,
		})
		r.Problems = append(r.Problems, s.problems(f)...)
	}
	for _, p := range r.Problems {
		r.Sound = r.Sound && p.Severity < Damage
	}
	return r
}

func (s *findings) problems(f *file) []Problem {
	var out []Problem
	name := path.Join(s.dir, segment.Name(f.base))
	v := f.verdict
	p := Problem{File: name, Pos: v.Position, Sequence: v.Sequence, Offset: v.Offset, Reason: v.Reason}
	switch {
	case f.foreign:
		h := f.scan.Header
		p.Severity, p.Pos = Unknown, 0
		p.Reason = fmt.Sprintf("the segment's header belongs to log %s, shard %d, sequence %d", h.ID, h.Shard, h.Base)
		p.Remedy = "move the file to that shard's directory"
	case v.Action == recovery.Newer:
		p.Severity, p.Remedy = Unknown, "open it with the newer release"
	case v.Action == recovery.Cut:
		p.Severity, p.Remedy = Torn, fmt.Sprintf("the next start truncates %d bytes", f.size-v.Position)
	case v.Action == recovery.Drop:
		p.Severity, p.Remedy = Torn, "the next start removes the file"
	case v.Action == recovery.Refuse:
		p.Severity, p.Remedy = Damage, s.remedy(f)
	default:
		p.Reason = ""
	}
	if p.Reason != "" {
		out = append(out, p)
	}
	if f.index == "missing" || f.index == "wrong" {
		out = append(out, Problem{
			Severity: Derived, File: path.Join(s.dir, segment.IndexName(f.base)), Sequence: f.base, Offset: f.scan.Summary.BaseOffset,
			Reason: "index is " + f.index, Remedy: "the next start rebuilds the index",
		})
	}
	return append(out, f.unknown...)
}

// remedy describes what a repair would delete from a segment.
func (s *findings) remedy(f *file) string {
	saved := int64(0)
	for _, r := range f.runs {
		saved += r.end - r.pos
	}
	cut := f.size - f.scan.Summary.Size - saved
	if f.scan.HeaderErr == nil && f.scan.Damage == nil && f.scan.Checkpoint != 0 {
		return "restore the missing data, or let a repair record its loss"
	}
	if f.scan.Cursor.Sequence == f.base && saved == 0 {
		return "a repair deletes the whole segment"
	}
	return fmt.Sprintf("a repair deletes %d bytes, and keeps the intact batches", cut)
}

// last returns the newest segment that the next start does not remove.
func (s *findings) last() *file {
	for _, f := range slices.Backward(s.found) {
		if !f.incomplete {
			return f
		}
	}
	return nil
}
