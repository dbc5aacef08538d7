// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"slices"

	"margay.dev/storage/internal/statenote"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// NoteBuilder derives the state for a state note from a replay. It is used once.
type NoteBuilder interface {
	// Replay is like [Replayer.Visit].
	Replay(batch.Batch) error
	// RestoreNote is like [Replayer.Restore].
	RestoreNote(extra []byte) error
	// Announces reports whether the next batch completes this one, so that no note may end with it.
	Announces(batch.Batch) bool
	// NeedsRecords reports whether the replay of the next batch needs more than the given header. If not,
	// Announces and Replay may get only that header.
	NeedsRecords(header batch.Batch) bool
	// Note returns the replayed state, as the batches of a checkpoint and any further bytes.
	Note() (checkpoint []batch.Batch, extra []byte)
}

// NoteLag describes how much of the newest segment a replay must read.
type NoteLag struct {
	NoteBytes int64 // size of the state note, or else of the segment's checkpoint
	Written   int64 // bytes after that
	Flushed   int64 // the part of Written that a new note could cover
}

// NoteLag returns what a replay with the given [Replayer.Basis] would read. It never waits for the disk.
func (l *Disk) NoteLag(basis string) NoteLag {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.newest()
	if s == nil || s.checkpoint == 0 { // without a complete checkpoint, no state can be derived
		return NoteLag{}
	}
	size, end := s.checkpoint-segment.HeaderSize, s.checkpoint
	if basis != "" && l.note.basis == basis {
		size, end = l.note.bytes, l.note.end
	}
	return NoteLag{NoteBytes: size, Written: s.Size - end, Flushed: max(s.unflushed.from-end, 0)}
}

// errOvertaken means that the log has changed in a way that makes a new note useless.
var errOvertaken = errors.New("the log has changed")

// RenewNote replays the state note and the flushed batches after it into b, and replaces the note with the
// result. It calls admit with the file's size first, and fails if that does. It returns the size, or 0 if it has
// written nothing: no batch could end a note, or the log was truncated, sealed, poisoned or closed meanwhile.
//
// It verifies the batches that it reads, and returns a [*CorruptError] for damage. It need not read all of them;
// see [Options.NoteHeaderBytes]. It runs concurrently with all other methods,
// and delays no append or flush. Only one call may run at a time.
func (l *Disk) RenewNote(basis string, b NoteBuilder, admit func(bytes int64) error) (written int64, err error) {
	r := renewal{l: l, basis: basis, builder: b}
	// As a read, so that the files outlast it.
	err = l.reading(func() error {
		written, err = r.run(admit)
		return err
	})
	switch {
	case errors.Is(err, errOvertaken), errors.Is(err, ErrClosed):
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("renew the state note of log %s: %w", l.o.Dir, err)
	}
	return written, nil
}

// renewal is the state of one call to RenewNote.
type renewal struct {
	l       *Disk
	basis   string
	builder NoteBuilder

	view     view        // the flushed part of the newest segment
	discards uint64      // Disk.discards when the view was taken
	headers  noteHeaders // the remembered headers that the scan has yet to pass

	held    []batch.Batch // announcements that no other batch has followed yet
	heldAt  int64         // position of the first of them
	last    batch.Batch   // header of the last batch that the builder has, if the old note lacks it
	checkAt int64         // position at which to check next whether the work is still of use
}

func (r *renewal) run(admit func(int64) error) (int64, error) {
	if !r.begin() {
		return 0, errOvertaken
	}
	defer r.view.h.release()
	n, err := r.derive()
	if r.overtaken() { // first, because a truncation can make the read fail in any way
		return 0, errOvertaken
	}
	if err != nil || n == nil {
		return 0, err
	}
	data := n.Encode()
	size := int64(len(data))
	if size > statenote.MaxBytes {
		return 0, fmt.Errorf("its %d bytes exceed the limit of %d", size, statenote.MaxBytes)
	}
	if err := admit(size); err != nil {
		return 0, err
	}
	return size, r.install(data, (&loadedNote{n, size}).info())
}

// begin takes the view, and reports whether the log has flushed batches after a checkpoint.
func (r *renewal) begin() bool {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.newest()
	if s == nil || l.usable() != nil || s.checkpoint == 0 || s.unflushed.from <= s.checkpoint {
		return false
	}
	r.view = l.viewOf(s)
	r.view.Size = s.unflushed.from // a power cut could keep the note, and lose unflushed batches before its end
	r.discards = l.discards
	r.headers = s.headers
	return true
}

// overtaken reports whether the view no longer describes the newest segment of a sound log.
func (r *renewal) overtaken() bool {
	l := r.l
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.usable() != nil || l.epoch != r.view.epoch || l.discards != r.discards || l.newest().Base != r.view.Base
}

// derive returns the new note, or nil if it would cover no more than the old one.
func (r *renewal) derive() (*statenote.Note, error) {
	l, v := r.l, &r.view
	o := segment.Options{Base: v.Base, Visit: r.visit, Known: r.known}
	if old := l.currentNote(r.basis, v.Base, v.h.file, v.Size); old != nil {
		if err := (Replayer{Visit: r.builder.Replay, Restore: r.builder.RestoreNote}).load(old.Note); err != nil {
			l.DiscardNote()
			return nil, err
		}
		o.From = old.Scan()
	}
	scan, err := segment.Read(v.h.file, v.Size, o)
	switch {
	case err != nil:
		return nil, err
	case scan.Summary.Size != v.Size:
		cause := errors.New("flushed batches are missing")
		if scan.Damage != nil {
			cause = scan.Damage.Err
		}
		fault := &segment.FaultError{Position: scan.Summary.Size, Err: cause}
		return nil, l.corrupt(v, fault.Position, scan.Cursor.Sequence, scan.Cursor.Offset, fault)
	case r.last == nil || r.last.IsCheckpoint():
		return nil, nil
	}
	n := &statenote.Note{
		Index: r.index(scan), Checkpoint: scan.Checkpoint, CheckpointEnd: scan.CheckpointEnd, Last: r.last, Basis: r.basis,
	}
	n.State, n.Extra = r.builder.Note()
	return n, nil
}

// known returns the header of the batch at pos, if the log remembers it and the builder needs no more.
func (r *renewal) known(pos int64) batch.Batch {
	r.headers = r.headers.from(pos)
	if len(r.headers) == 0 || r.headers[0].position != pos {
		return nil
	}
	header := batch.Batch(r.headers[0].header[:])
	// The builder has yet to see a held announcement, so it cannot know what that needs.
	if len(r.held) > 0 || r.builder.NeedsRecords(header) {
		return nil
	}
	return header
}

// visit passes a batch to the builder. An announcement waits until another kind of batch follows.
func (r *renewal) visit(b batch.Batch, pos int64) error {
	if pos >= r.checkAt {
		r.checkAt = pos + replayChunk
		if r.overtaken() { // Close waits for this work
			return errOvertaken
		}
	}
	if r.builder.Announces(b) {
		if len(r.held) == 0 {
			r.heldAt = pos
		}
		r.held = append(r.held, slices.Clone(b))
		return nil
	}
	for _, announcement := range r.held {
		if err := r.builder.Replay(announcement); err != nil {
			return err
		}
	}
	r.held = r.held[:0]
	r.last = append(r.last[:0], b[:batch.HeaderSize]...)
	return r.builder.Replay(b)
}

// index returns the index of the scanned batches, without the announcements at their end.
func (r *renewal) index(scan segment.Scan) *segment.Index {
	s, last := scan.Summary, r.last
	if len(r.held) > 0 {
		s.Size = r.heldAt
		s.Next, s.NextOffset = last.Sequence()+1, last.NextOffset()
		s.Generation, s.LastTime = last.Generation(), last.AppendTime()
	}
	entries := slices.DeleteFunc(scan.Sparse.Entries, func(e segment.Entry) bool { return e.Sequence >= last.Sequence() })
	entries = append(entries, segment.Entry{
		Offset: last.BaseOffset(), AppendTime: last.AppendTime(), Sequence: last.Sequence(), Position: s.Size - int64(last.Size()),
	})
	return &segment.Index{ID: r.l.o.ID, Shard: r.l.o.Shard, Summary: s, Entries: entries}
}

// install replaces the file. It does not flush the directory, because the old note is still true.
func (r *renewal) install(data []byte, info noteInfo) error {
	l := r.l
	temp := l.path(statenote.Name + vfs.TempSuffix)
	err := writeFlushed(l.o.FS, temp, data)
	if err == nil {
		err = r.rename(temp, info)
	}
	if err != nil {
		_ = l.o.FS.Remove(temp) // Open removes a leftover
	}
	return err
}

// rename is the step that decides. The noting lock keeps a truncation from coming between it and the check.
func (r *renewal) rename(temp string, info noteInfo) error {
	l := r.l
	if !l.noting.TryLock() { // whatever holds it is about to make the note useless
		return errOvertaken
	}
	defer l.noting.Unlock()
	if r.overtaken() {
		return errOvertaken
	}
	if err := l.o.FS.Rename(temp, l.path(statenote.Name)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note = info
	s := l.newest()
	s.headers = slices.Clone(s.headers.from(info.end)) // releases the others
	return nil
}

// writeFlushed creates a file with flushed contents, in place of any leftover.
func writeFlushed(fsys vfs.FS, name string, data []byte) error {
	if err := removeFile(fsys, name); err != nil {
		return err
	}
	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	if _, err = writeAt(f, data, 0); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// maxNoteHeaders bounds a log's [noteHeaders] while its note is not renewed.
const maxNoteHeaders = 2048

// noteHeaders lists the headers of the newest segment's large batches after the state note, by position. A
// renewal needs no more of most batches, and so need not read them and verify them again.
//
// The headers come from the appends, whose callers have verified the batches. One read from the file would
// be unchecked, because a single checksum covers the producer's fields and the records.
//
// A renewal keeps a copy of the slice, so its elements must never be overwritten.
type noteHeaders []noteHeader

type noteHeader struct {
	position int64
	header   [batch.HeaderSize]byte
}

// with returns the list with an appended batch, if that has at least minBytes. Zero admits none.
func (h noteHeaders) with(b batch.Batch, position int64, minBytes int) noteHeaders {
	if minBytes == 0 || len(b) < minBytes || len(h) >= maxNoteHeaders {
		return h
	}
	return append(h, noteHeader{position, [batch.HeaderSize]byte(b)})
}

// from returns the headers at or after a position. They share the list's memory.
func (h noteHeaders) from(position int64) noteHeaders {
	i := slices.IndexFunc(h, func(x noteHeader) bool { return x.position >= position })
	if i < 0 {
		return nil
	}
	return h[i:]
}
