// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"margay.dev/storage/internal/recovery"
	"margay.dev/storage/internal/statenote"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Report describes the repairs that [Open] made.
type Report struct {
	// Tail describes an incomplete, unflushed write that was truncated from the newest segment, or
	// is nil.
	Tail *Cut
	// Dropped lists the segment files removed because their checkpoint was incomplete or they were
	// past CutTo.
	Dropped []string
	// Rewritten is the number of bytes after the last provable flush that were rewritten and
	// flushed.
	Rewritten int64
	// Rebuilt are indexes that were missing or wrong.
	Rebuilt []string
}

// Cut is a torn tail that was repaired.
type Cut struct {
	File     string
	Pos      int64
	Bytes    int64
	Sequence uint64 // first truncated sequence
	Offset   uint64
	Reason   string
}

// Open opens the log in a directory and repairs a torn tail. It scans the newest segment, and reads
// only the headers, sizes and indexes of the others. A slow recovery logs its progress.
//
// If replay is not nil, Open calls it with each batch of the newest segment in order, starting with
// the checkpoint. The bytes are valid only during the call. If Open fails, the caller must discard
// the replayed state.
//
// If there is no log, Open returns [ErrNotExist] and has replayed nothing. If flushed data is
// damaged, it returns a [*CorruptError]. After that error, [ErrNewerFormat] or [ErrForeign], no
// segment has been changed.
func Open(o Options, replay func(batch.Batch) error) (*Disk, Report, error) {
	return OpenFromNote(o, Replayer{Visit: replay})
}

// OpenFromNote is like [Open], but the scan and the replay begin at the log's state note if that is usable. Damage
// before the note is then left for reads to find, as in a sealed segment.
//
// Both functions remove a note that they do not use. So does a failure that the note may have caused, or that a
// later call must find again.
func OpenFromNote(o Options, replay Replayer) (*Disk, Report, error) {
	l, err := newDisk(o)
	if err != nil {
		return nil, Report{}, err
	}
	r := opening{l: l, replay: replay, progress: newProgress(l.log)}
	if err := r.open(); err != nil {
		r.release()
		if _, damaged := errors.AsType[*CorruptError](err); r.note != nil || (damaged && r.hasNote) {
			l.removeNoteFile()
		}
		return nil, Report{}, fmt.Errorf("open log %s: %w", o.Dir, err)
	}
	l.scheduleFlushNote() // a crash may have left the note behind the log
	return l, r.report, nil
}

// opening is the state of one call to Open.
//
// Recovery must tell a torn tail, which it truncates, from damage to flushed data, which it
// reports. Package recovery lists the evidence and decides for each segment. opening does the I/O.
// Once the [Journal] has released the shard, it makes a plan, and only reads:
//
//  1. list finds the segments, indexes and temporary files. The gaps that repairs have recorded are
//     read too; a jump in sequences or offsets is valid only at a gap.
//  2. bounds computes the floor, a length known to be flushed, from the flush note and
//     Options.CutTo. If CutTo is set or a truncation is unfinished, the log ends at that length.
//  3. newest scans and replays the last segment, from its state note if that is usable. If its
//     checkpoint is incomplete, the segment is marked for removal and the one before it is scanned,
//     with the floor raised to its end.
//  4. older checks that each sealed segment ends where the next begins. It scans a segment only if
//     the index is missing or does not match.
//
// apply then carries out the plan:
//
//  5. Remove an unused state note, and the marked segments, newest first.
//  6. Truncate the last remaining segment to its intact batches.
//  7. Rewrite the bytes after the last provable flush, then flush the file and its directory.
//  8. Durably remove the note of an unfinished truncation.
//  9. Write rebuilt indexes and remove stray files. Failures in this step are only logged.
//
// Invariants:
//
//   - No segment changes before step 5, so a damaged, foreign or newer log stays as it was found.
//   - No batch that is known to be flushed is removed, except by a truncation that was requested.
//   - When Open succeeds, every batch in the log is flushed. A plain fsync would not ensure this:
//     after a failed one the kernel marks the pages clean, so they stay readable but are never
//     written. This is why step 7 rewrites them.
//   - A crash during steps 5 to 9 leaves files that the next Open recovers.
//   - The batches replayed are exactly those of the segment in which the log resumes, or its note and those after that.
type opening struct {
	l       *Disk
	replay  Replayer
	hasNote bool        // the directory has a state note
	note    *loadedNote // the note at which the scan began, or nil
	bases   []uint64    // base sequences of the segment files, ascending
	indexes []uint64    // base sequences of the index files
	temps   []string
	drop    []uint64 // segments to remove, newest first
	scan    segment.Scan
	verdict recovery.Verdict
	size    int64 // size of the newest file that is kept
	file    *progressFile
	sealed  []*seg
	rebuilt []*segment.Index
	tailGap *Gap
	cut     *uint64 // target length of an unfinished truncation
	report  Report

	progress *progress
}

func (r *opening) open() error {
	if err := r.l.o.Journal.release(r.l.key()); err != nil {
		return err
	}
	if err := CheckJournalLost(r.l.o.FS, r.l.o.Dir); err != nil {
		return err
	}
	if err := r.list(); err != nil {
		return err
	}
	var err error
	if r.l.gaps, err = ReadGaps(r.l.o.FS, r.l.o.Dir); err != nil {
		return err
	}
	if len(r.bases) == 0 && len(r.l.gaps) == 0 {
		return fmt.Errorf("no segments: %w", ErrNotExist)
	}
	if err := r.newest(); err != nil {
		return err
	}
	if r.file == nil {
		if err := r.apply(); err != nil {
			return err
		}
		if len(r.l.gaps) == 0 {
			return fmt.Errorf("all segments are empty: %w", ErrNotExist)
		}
		r.tailGap = &r.l.gaps[len(r.l.gaps)-1] // a repair deleted everything; resume after it
		r.resumeAfterGap()
		return nil
	}
	if err := r.older(); err != nil {
		return err
	}
	return r.apply()
}

func (r *opening) release() {
	if r.file != nil {
		_ = r.file.Close() // no acknowledged write depends on it
	}
}

func (r *opening) list() error {
	names, err := r.l.o.FS.List(r.l.o.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		base, suffix, ok := segment.ParseName(name)
		switch {
		case ok && suffix == segment.Suffix:
			r.bases = append(r.bases, base)
		case ok:
			r.indexes = append(r.indexes, base)
		case name == statenote.Name:
			r.hasNote = true
		case strings.HasSuffix(name, vfs.TempSuffix):
			r.temps = append(r.temps, name)
		}
	}
	return nil
}

// newest finds the segment in which the log resumes, and marks later ones for removal.
func (r *opening) newest() error {
	onlyGaps := len(r.bases) == 0 // before bounds, which drops truncated segments
	floor, stop, err := r.bounds()
	if err != nil {
		return err
	}
	if gaps := r.l.gaps; onlyGaps && stop == 0 && floor > gaps[len(gaps)-1].ToSequence {
		return MissingAfterGap(r.l.o.Dir, gaps[len(gaps)-1], floor)
	}
	for len(r.bases) > 0 {
		base := r.bases[len(r.bases)-1]
		if err := r.scanNewest(base, floor, stop); err != nil {
			return err
		}
		if g, ok := r.trailingGap(); ok && stop == 0 {
			r.tailGap = &g
		}
		r.verdict = recovery.Newest(r.scan, floor)
		switch r.verdict.Action {
		case recovery.Keep, recovery.Cut:
			return nil
		case recovery.Newer:
			return newerFormat(base, r.scan)
		case recovery.Refuse:
			if r.scan.Damage == nil && r.scan.Cursor.Sequence < r.l.noted.length {
				r.verdict.Reason += "; if these files were restored on purpose, remove " + r.l.o.FlushNote
			}
			return r.corrupt(base, r.verdict)
		case recovery.Drop:
		}
		r.release()
		r.file = nil
		r.dropNewest()
		floor = max(floor, base) // a segment's existence proves that all earlier ones were flushed
		if g, ok := GapEndingAt(r.l.gaps, base); ok {
			floor = g.FromSequence
		}
	}
	return nil
}

// bounds returns the length known to be flushed and the length at which to stop reading. Each is 0
// if unknown.
func (r *opening) bounds() (floor, stop uint64, err error) {
	if r.cut, err = ReadCutNote(r.l.o.FS, r.l.o.Dir); err != nil {
		return 0, 0, err
	}
	to := r.l.o.CutTo
	if to != nil {
		floor = *to
	}
	if name := r.l.o.FlushNote; name != "" {
		note, err := ReadFlushNote(r.l.o.FS, name)
		if err != nil {
			return 0, 0, err
		}
		floor, r.l.noted.length = max(floor, note.Floor(r.l.gaps)), note.Length
	}
	if to == nil || (r.cut != nil && *r.cut < *to) {
		to = r.cut
	}
	if to == nil {
		return floor, 0, nil
	}
	floor, stop = min(floor, *to), *to
	for len(r.bases) > 0 && r.bases[len(r.bases)-1] >= stop {
		r.dropNewest()
	}
	if g, ok := GapEndingAt(r.l.gaps, stop); ok {
		floor, stop = min(floor, g.FromSequence), 0
	}
	return floor, stop, nil
}

func (r *opening) dropNewest() {
	last := len(r.bases) - 1
	r.drop = append(r.drop, r.bases[last])
	r.bases = r.bases[:last]
}

func (r *opening) scanNewest(base, floor, stop uint64) error {
	f, size, err := r.openFile(base, r.l.o.FS.OpenFile)
	if err != nil {
		return err
	}
	r.file, r.size = f, size
	o := segment.Options{Base: base, Stop: stop}
	r.note = r.usableNote(base, floor)
	if r.note != nil { // the segment has a checkpoint, so it is kept or Open fails
		o.From = r.note.Scan()
		err = r.replay.load(r.note.Note)
	}
	if err == nil {
		o.Visit, err = r.visitor(f, size)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", segment.Name(base), err)
	}
	if r.scan, err = segment.Read(f, size, o); err != nil {
		return fmt.Errorf("read %s: %w", segment.Name(base), err)
	}
	return r.foreign(base, r.scan)
}

// visitor returns a function that replays batches during the scan, so the segment is read only
// once. It buffers batches until the checkpoint is complete, because until then the segment may be
// dropped and an older one replayed. After that, every scanned batch is kept or Open fails.
func (r *opening) visitor(f vfs.File, size int64) (func(batch.Batch, int64) error, error) {
	head, err := segment.NewWindow(f, size, 1).Bytes(0, segment.HeaderSize)
	if err != nil {
		// Do not treat this as a missing header: if the scan then succeeded, the log would open
		// without a replay.
		return nil, err
	}
	_, bad := segment.ParseHeader(head)
	stays := bad == nil // a segment without a valid header is never kept
	if r.replay.Visit == nil || !stays {
		return nil, nil
	}
	complete := r.note != nil
	var held []batch.Batch
	return func(b batch.Batch, _ int64) error {
		if complete {
			return r.replay.Visit(b)
		}
		part, ok := b.CheckpointPart()
		if !ok {
			return nil // a segment that does not begin with a checkpoint is refused
		}
		held = append(held, slices.Clone(b))
		if complete = part.Last(); !complete {
			return nil
		}
		for _, b := range held {
			if err := r.replay.Visit(b); err != nil {
				return err
			}
		}
		held = nil
		return nil
	}, nil
}

func (r *opening) openFile(base uint64, open func(string) (vfs.File, error)) (*progressFile, int64, error) {
	f, err := open(r.l.path(segment.Name(base)))
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return &progressFile{f, r.progress, base, size}, size, nil
}

// foreign rejects a valid header that belongs to another segment. A misplaced file must not be
// truncated as if it were damaged.
func (r *opening) foreign(base uint64, s segment.Scan) error {
	h := s.Header
	if s.HeaderErr == nil && (h.ID != r.l.o.ID || h.Shard != r.l.o.Shard || h.Base != base) {
		return fmt.Errorf("segment %s has the header of log %s, shard %d, sequence %d: %w", segment.Name(base), h.ID, h.Shard, h.Base, ErrForeign)
	}
	return nil
}

func (r *opening) corrupt(base uint64, v recovery.Verdict) error {
	if v.Sequence == base && v.Offset == 0 {
		v.Offset = r.baseOffset(base)
	}
	return &CorruptError{File: r.l.path(segment.Name(base)), Pos: v.Position, Sequence: v.Sequence, Offset: v.Offset, Reason: v.Reason}
}

// baseOffset returns the first offset of a segment whose first batch is unreadable, from the end of
// the previous segment or gap. It returns 0 if that is unknown too.
func (r *opening) baseOffset(base uint64) uint64 {
	if g, ok := GapEndingAt(r.l.gaps, base); ok {
		return g.ToOffset
	}
	i := slices.Index(r.bases, base)
	if i < 1 {
		return 0
	}
	if s, _, err := r.l.loadSummary(r.bases[i-1]); err == nil && s.Next == base {
		return s.NextOffset
	}
	f, size, err := r.openFile(r.bases[i-1], r.l.o.FS.OpenRead)
	if err != nil {
		return 0
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	scan, err := segment.Read(f, size, segment.Options{Base: r.bases[i-1]})
	if err != nil || scan.Cursor.Sequence != base {
		return 0
	}
	return scan.Cursor.Offset
}

// trailingGap returns the gap after the newest segment, if any.
func (r *opening) trailingGap() (Gap, bool) {
	if n := len(r.l.gaps); n > 0 && r.l.gaps[n-1].FromSequence >= r.scan.Cursor.Sequence {
		return r.l.gaps[n-1], true
	}
	return Gap{}, false
}

// older checks that each sealed segment ends where the next one begins.
func (r *opening) older() error {
	next, nextOffset := r.scan.Summary.Base, r.scan.Summary.BaseOffset
	for i := len(r.bases) - 2; i >= 0; i-- {
		if g, ok := GapEndingAt(r.l.gaps, next); ok {
			next, nextOffset = g.FromSequence, g.FromOffset
		}
		s, err := r.sealedSegment(r.bases[i], next, nextOffset)
		if err != nil {
			return err
		}
		r.sealed = append(r.sealed, &seg{Summary: s})
		next, nextOffset = s.Base, s.BaseOffset
	}
	slices.Reverse(r.sealed)
	return nil
}

func (r *opening) sealedSegment(base, next, nextOffset uint64) (segment.Summary, error) {
	f, size, err := r.openFile(base, r.l.o.FS.OpenRead)
	if err != nil {
		return segment.Summary{}, err
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	if s, last, err := r.l.loadSummary(base); err == nil {
		if endsAt(f, size, s.Size) && s.Next == next && s.NextOffset == nextOffset && r.indexMatches(f, s, last) {
			return s, nil
		}
	}
	scan, err := segment.Read(f, size, segment.Options{Base: base})
	if err != nil {
		return segment.Summary{}, fmt.Errorf("scan %s: %w", segment.Name(base), err)
	}
	if err := r.foreign(base, scan); err != nil {
		return segment.Summary{}, err
	}
	switch v := recovery.Sealed(scan, next, nextOffset); v.Action {
	case recovery.Keep:
	case recovery.Newer:
		return segment.Summary{}, newerFormat(base, scan)
	default:
		return segment.Summary{}, r.corrupt(base, v)
	}
	r.rebuilt = append(r.rebuilt, &segment.Index{
		ID: r.l.o.ID, Shard: r.l.o.Shard, Summary: scan.Summary, Entries: scan.Sparse.Sealed(),
	})
	return scan.Summary, nil
}

// endsAt reports whether a segment's data ends at end. It allows trailing zeros, which remain if
// power failed before they were truncated.
func endsAt(f vfs.File, size, end int64) bool {
	if size <= end {
		return size == end
	}
	zero, err := segment.NewWindow(f, size, walkChunk).Zero(end)
	return zero && err == nil
}

// indexMatches reports whether an index describes the segment's current contents. Checking the
// header and the last batch is enough, because a batch's sequence and generation determine all
// earlier batches.
func (r *opening) indexMatches(f vfs.File, s segment.Summary, last segment.Entry) bool {
	w := segment.NewWindow(f, s.Size, 1)
	b, err := w.Bytes(0, segment.HeaderSize)
	if err != nil {
		return false
	}
	h, err := segment.ParseHeader(b)
	if err != nil || h.ID != r.l.o.ID || h.Shard != r.l.o.Shard || h.Base != s.Base {
		return false
	}
	if last.Position < segment.HeaderSize || last.Position >= s.Size {
		return false
	}
	head, n, err := w.Head(last.Position)
	return err == nil && last.Position+int64(n) == s.Size && head.Sequence() == s.Next-1 && head.Generation() == s.Generation &&
		head.NextOffset() == s.NextOffset && head.AppendTime() == s.LastTime
}

// newerFormat returns an error that names the version found and the version supported.
func newerFormat(base uint64, scan segment.Scan) error {
	if errors.Is(scan.HeaderErr, ErrNewerFormat) {
		return fmt.Errorf("segment %s: %w; this release reads version %d", segment.Name(base), scan.HeaderErr, segment.Version)
	}
	return fmt.Errorf("segment %s: a batch is %w; this release reads version %d", segment.Name(base), ErrNewerFormat, segment.Version)
}
