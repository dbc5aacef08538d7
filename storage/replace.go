// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// replacementFlushBytes bounds the unflushed bytes of a [Replacement], and so the time of one flush.
const replacementFlushBytes = 8 << 20

// ErrNotHeld means that a copy lacks the requested segment or has another history.
var ErrNotHeld = errors.New("the copy does not hold this segment")

// Piece identifies a batch of a sealed segment in every copy of a shard. Copies have the same
// segments, with each batch at the same position.
type Piece struct {
	Base     uint64 // base sequence of the segment
	Sequence uint64
	Position int64
	// Anchor is the base of a later segment, and Generation is that of its first batch. Two copies
	// that share this batch share everything before it.
	Anchor, Generation uint64
}

// ReadPiece returns the intact batches that start at p: at most maxBytes, but at least one batch. It
// returns none if the segment ends there. It reads the files directly, so the log need not be open.
// The caller must not truncate the log meanwhile.
//
// It returns [ErrNotHeld] if the copy lacks the segment or the anchor, and a [*CorruptError] if the
// first batch is unreadable.
func ReadPiece(o Options, p Piece, maxBytes int) ([]batch.Batch, error) {
	l, err := newDisk(o)
	if err != nil {
		return nil, err
	}
	if p.Position < segment.HeaderSize || p.Sequence < p.Base || p.Sequence >= p.Anchor {
		return nil, fmt.Errorf("read piece %+v: %w", p, ErrInvalid)
	}
	if generation, ok := l.firstGeneration(p.Anchor); !ok || generation != p.Generation {
		return nil, ErrNotHeld
	}
	if _, ends := l.firstGeneration(p.Sequence); ends && p.Sequence > p.Base {
		return nil, nil
	}
	return l.readFile(p.Base, p.Sequence, p.Position, maxBytes)
}

// firstGeneration returns the generation of a segment file's first batch, if that is readable.
func (l *Disk) firstGeneration(base uint64) (generation uint64, ok bool) {
	batches, err := l.readFile(base, base, segment.HeaderSize, 1)
	if err != nil {
		return 0, false
	}
	return batches[0].Generation(), true
}

// readFile reads batches from a segment file. It accepts a damaged header, but not that of another
// segment or release.
func (l *Disk) readFile(base, seq uint64, pos int64, maxBytes int) (batches []batch.Batch, err error) {
	name := l.path(segment.Name(base))
	f, err := l.o.FS.OpenRead(name)
	if errors.Is(err, ErrNotExist) {
		return nil, ErrNotHeld
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if !l.mayOwn(f, size, base) {
		return nil, ErrNotHeld
	}
	var data []byte
	w := segment.NewWindow(f, size, 1)
	_, first, err := w.Head(min(pos, size))
	if err == nil {
		data, err = w.Bytes(pos, max(first, maxBytes))
	}
	for err == nil {
		var b batch.Batch
		if b, err = batch.CheckStored(data); err == nil && b.Sequence() != seq+uint64(len(batches)) {
			err = ErrOrder
		}
		if err == nil {
			batches, data = append(batches, b), data[len(b):]
		}
	}
	if len(batches) == 0 {
		return nil, &CorruptError{File: name, Pos: pos, Sequence: seq, Reason: err.Error()}
	}
	return batches, nil
}

// mayOwn reports whether a file's header is this segment's or is unreadable.
func (l *Disk) mayOwn(f vfs.File, size int64, base uint64) bool {
	b, _ := segment.NewWindow(f, size, 1).Bytes(0, segment.HeaderSize) // empty after an error
	h, err := segment.ParseHeader(b)
	return (err == nil && h == l.header(base)) || (err != nil && !errors.Is(err, ErrNewerFormat))
}

// Replacement builds a new file for a damaged or missing sealed segment, from batches that
// [ReadPiece] returns on other copies. It changes no segment before [Replacement.Install]. It is not
// safe for concurrent use.
type Replacement struct {
	l       *Disk // the log, used only for its paths and files
	file    vfs.File
	anchor  Piece
	limit   uint64 // base of the next segment file that exists, or the start of the gap before it
	ended   bool
	cursor  segment.Cursor
	summary segment.Summary
	sparse  segment.Sparse
	flushed int64
}

// NewReplacement starts to replace the segment with the given base. It returns [ErrInvalid] unless a
// later segment proves that this one is sealed. The caller must call [Replacement.Close].
func NewReplacement(o Options, base uint64) (*Replacement, error) {
	l, err := newDisk(o)
	if err != nil {
		return nil, err
	}
	r := &Replacement{
		l: l, cursor: segment.Cursor{Sequence: base, Fresh: true},
		summary: segment.Summary{Base: base, Next: base, Size: segment.HeaderSize},
	}
	if err = r.findAnchor(); err == nil {
		err = removeFile(o.FS, r.temp())
	}
	if err == nil {
		r.file, err = o.FS.Create(r.temp())
	}
	if err == nil {
		_, err = writeAt(r.file, l.header(base).Append(nil), 0)
	}
	if err != nil {
		r.Close()
		return nil, fmt.Errorf("replace %s: %w", r.name(), err)
	}
	return r, nil
}

func (r *Replacement) name() string { return r.l.path(segment.Name(r.summary.Base)) }
func (r *Replacement) temp() string { return r.name() + vfs.TempSuffix }

func (r *Replacement) findAnchor() error {
	if f, err := r.l.o.FS.OpenRead(r.name()); err == nil {
		size, _ := f.Size() // an unreadable file may be replaced
		owned := r.l.mayOwn(f, size, r.summary.Base)
		_ = f.Close() // nothing was written
		if !owned {
			return ErrForeign
		}
	}
	names, err := r.l.o.FS.List(r.l.o.Dir)
	if err != nil {
		return err
	}
	gaps, err := ReadGaps(r.l.o.FS, r.l.o.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		base, suffix, ok := segment.ParseName(name)
		if !ok || suffix != segment.Suffix || base <= r.summary.Base {
			continue
		}
		if r.limit == 0 {
			r.limit = base
			if g, ok := GapEndingAt(gaps, base); ok {
				r.limit = g.FromSequence
			}
		}
		if generation, ok := r.l.firstGeneration(base); ok {
			r.anchor = Piece{Anchor: base, Generation: generation}
			return nil
		}
	}
	return fmt.Errorf("no readable segment follows it: %w", ErrInvalid)
}

// Wanted returns the position of the next batch to add.
func (r *Replacement) Wanted() Piece {
	p := r.anchor
	p.Base, p.Sequence, p.Position = r.summary.Base, r.summary.Next, r.summary.Size
	return p
}

// Add verifies and writes the result of [ReadPiece] for [Replacement.Wanted]. After an error, the
// caller may only close the replacement.
func (r *Replacement) Add(batches []batch.Batch) error {
	s := &r.summary
	pos, data := s.Size, []byte(nil)
	for _, b := range batches {
		_, err := batch.CheckStored(b)
		if err == nil {
			err = r.cursor.Accept(b)
		}
		if err == nil && b.Sequence() >= r.limit {
			err = ErrOrder
		}
		if err != nil {
			return fmt.Errorf("replace %s: %w", r.name(), err)
		}
		if s.Next == s.Base {
			s.BaseOffset, s.FirstTime = b.BaseOffset(), b.AppendTime()
		}
		r.sparse.Add(b, s.Size)
		s.Next, s.NextOffset, s.Generation, s.LastTime = r.cursor.Sequence, r.cursor.Offset, b.Generation(), b.AppendTime()
		s.Size, data = s.Size+int64(len(b)), append(data, b...)
	}
	r.ended = s.Next == r.limit || (len(batches) == 0 && s.Next > s.Base)
	_, err := writeAt(r.file, data, pos)
	if err == nil && (r.ended || s.Size-r.flushed >= replacementFlushBytes) {
		r.flushed, err = s.Size, r.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("replace %s: %w", r.name(), err)
	}
	return nil
}

// Complete reports whether the whole segment has been added and flushed.
func (r *Replacement) Complete() bool { return r.ended }

// Missing returns the base of the segment after a complete replacement, if that one has no file.
func (r *Replacement) Missing() (base uint64, ok bool) {
	return r.summary.Next, r.summary.Next < r.limit
}

// Install atomically and durably puts a complete replacement in place. open is the log, or nil if it
// is closed. Reads in flight finish on the old file. Install fails if the log has lost the segment or
// the anchor meanwhile, or if the open log expects other contents.
func (r *Replacement) Install(open *Disk) error {
	l, base := r.l, r.summary.Base
	expected := r.ended
	if open != nil {
		l = open
		l.dropping.Lock()
		defer l.dropping.Unlock()
		l.mu.Lock()
		expected = expected && !l.closed && slices.ContainsFunc(l.segs, func(s *seg) bool { return s.h == nil && s.Summary == r.summary })
		l.mu.Unlock()
	}
	if generation, ok := l.firstGeneration(r.anchor.Anchor); !expected || !ok || generation != r.anchor.Generation {
		return fmt.Errorf("replace %s: the new file does not match the log: %w", r.name(), ErrInvalid)
	}
	err := l.o.FS.Rename(r.temp(), r.name())
	if err == nil {
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	l.o.Files.forget(fileKey{l, base})
	if err != nil {
		return fmt.Errorf("replace %s: %w", r.name(), err)
	}
	entries := r.sparse.Sealed()
	l.remember(base, entries)
	l.writeIndex(&segment.Index{ID: l.o.ID, Shard: l.o.Shard, Summary: r.summary, Entries: entries})
	return nil
}

// Close releases the replacement, and removes its file unless it was installed.
func (r *Replacement) Close() {
	if r.file != nil {
		_ = r.file.Close()                 // an installed file has been flushed
		_ = removeFile(r.l.o.FS, r.temp()) // Open removes a leftover
		r.file = nil
	}
}
