// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"path"

	"margay.dev/storage/internal/statenote"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// This file reads and removes a log's state note, which lets a replay skip the first batches of the newest
// segment. state_note_renew.go writes it. The note is derived: without it, the whole segment is read.
//
// Invariants:
//
//   - A note covers only flushed batches. It is never evidence of a flush, so it changes no verdict on a tail.
//   - A note is used only if the segment still has its last batch, with the same header at the same position.
//     That batch's sequence and generation determine all earlier ones. A stored note may be stale: release 0.12
//     truncated and repaired segments without knowing it. So no removal can replace this check.
//   - Damage before the note is not found by a replay. Whatever finds it must remove the note, so that the next
//     opening reports it.

// Replayer receives a replay that may begin at the log's state note.
type Replayer struct {
	// Basis names all that the replayed state depends on, other than the batches. A note is used only if it was
	// made with the same basis. If Basis is empty, no note is used.
	Basis string
	// Visit, unless nil, gets a checkpoint, which is the note's or the segment's, and then each later batch. The
	// bytes are valid only during the call.
	Visit func(batch.Batch) error
	// Restore, unless nil, follows a note's checkpoint. It gets the extra bytes of [NoteBuilder.Note].
	Restore func(extra []byte) error
}

// load passes on the state in a note.
func (r Replayer) load(n *statenote.Note) error {
	var err error
	for i := 0; r.Visit != nil && err == nil && i < len(n.State); i++ {
		err = r.Visit(n.State[i])
	}
	if err == nil && r.Restore != nil {
		err = r.Restore(n.Extra)
	}
	if err != nil {
		// The cause is not wrapped, because it must not pass for damage to the log.
		return fmt.Errorf("load state note: %s", err.Error())
	}
	return nil
}

// noteInfo describes the state note of the newest segment. The zero value means that there is none.
type noteInfo struct {
	basis string
	next  uint64 // sequence after the last batch that it covers
	end   int64  // position after that batch
	bytes int64  // size of the file
}

// loadedNote is a note that matches its segment.
type loadedNote struct {
	*statenote.Note
	bytes int64 // size of the file
}

func (n *loadedNote) info() noteInfo {
	return noteInfo{basis: n.Basis, next: n.Index.Summary.Next, end: n.Index.Summary.Size, bytes: n.bytes}
}

// loadNote returns the note if it has the basis, and matches the first size bytes of a segment. Otherwise, and
// after any error, it returns nil.
func (l *Disk) loadNote(basis string, base uint64, f vfs.File, size int64) *loadedNote {
	data, err := vfs.ReadFile(l.o.FS, l.path(statenote.Name), statenote.MaxBytes)
	if err != nil {
		return nil
	}
	n, err := statenote.Parse(data)
	if err != nil {
		l.log.Warn("ignoring the state note; reading the whole segment instead", "error", err)
		return nil
	}
	x := n.Index
	if n.Basis != basis || x.ID != l.o.ID || x.Shard != l.o.Shard || x.Summary.Base != base || x.Summary.Size > size {
		return nil
	}
	w := segment.NewWindow(f, size, 1)
	header, err := w.Bytes(0, segment.HeaderSize)
	if err != nil || !bytes.Equal(header, l.header(base).Append(nil)) {
		return nil
	}
	last, err := w.Bytes(n.LastPosition(), batch.HeaderSize)
	if err != nil || !bytes.Equal(last, n.Last) {
		return nil
	}
	return &loadedNote{n, int64(len(data))}
}

// currentNote is like loadNote for an open log. It does not look for a file that the log has discarded.
func (l *Disk) currentNote(basis string, base uint64, f vfs.File, size int64) *loadedNote {
	l.mu.Lock()
	known := l.note
	l.mu.Unlock()
	if basis == "" || known.basis != basis {
		return nil
	}
	n := l.loadNote(basis, base, f, size)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.note != known: // it was renewed or discarded meanwhile
	case n == nil:
		l.note.basis = "" // the file is useless, so a renewal is due
	default:
		l.note = n.info() // the file may be an older one, which is due sooner
	}
	return n
}

// ReplayFromNote is like [Disk.Replay], but begins at the state note if that is usable. If it fails, the caller
// must discard the replayed state, and the next call reads the whole segment.
func (l *Disk) ReplayFromNote(r Replayer) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.mu.Lock()
	s, closed := l.newest(), l.closed
	l.mu.Unlock()
	if closed {
		return fmt.Errorf("replay log %s: %w", l.o.Dir, ErrClosed)
	}
	if s == nil {
		return nil
	}
	var err error
	from := int64(segment.HeaderSize)
	n := l.currentNote(r.Basis, s.Base, s.h.file, s.Size)
	if n != nil {
		from = n.Index.Summary.Size
		err = r.load(n.Note)
	}
	if err == nil && r.Visit != nil {
		err = s.replay(from, r.Visit)
	}
	if err == nil {
		return nil
	}
	if n != nil {
		l.DiscardNote()
	}
	return fmt.Errorf("replay %s: %w", l.path(segment.Name(s.Base)), err)
}

// DiscardNote removes the state note, and cancels a renewal in flight. Call it if the log is damaged, so that
// the next opening reads the whole newest segment. A failure is only logged.
func (l *Disk) DiscardNote() {
	l.noting.Lock()
	defer l.noting.Unlock()
	l.discardNote()
}

// discardNote is DiscardNote for a caller that holds the noting lock.
func (l *Disk) discardNote() {
	l.mu.Lock()
	exists := l.note != noteInfo{}
	l.note = noteInfo{}
	l.discards++
	l.mu.Unlock()
	if exists {
		l.removeNoteFile()
	}
}

func (l *Disk) removeNoteFile() {
	if err := RemoveStateNote(l.o.FS, l.o.Dir); err != nil {
		l.log.Warn("cannot remove the state note", "error", err)
	}
}

// RemoveStateNote durably removes the state note from the directory of a closed log, if it has one. Call it
// before changing the segments.
func RemoveStateNote(fsys vfs.FS, dir string) error {
	err := fsys.Remove(path.Join(dir, statenote.Name))
	if errors.Is(err, ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// noteBefore prepares a truncation to length. It removes a note that covers more than that. Otherwise it returns
// the scan of the batches in s that the note covers, if it can. The caller holds the noting lock.
func (l *Disk) noteBefore(length uint64, s *seg) *segment.Scan {
	l.mu.Lock()
	known := l.note
	l.mu.Unlock()
	if known.next > length {
		l.discardNote()
		return nil
	}
	if s.h == nil {
		return nil
	}
	if n := l.currentNote(known.basis, s.Base, s.h.file, s.Size); n != nil && n.Index.Summary.Next <= length {
		return n.Scan()
	}
	return nil
}

// usableNote returns the note at which the scan of the newest segment may begin, or nil. floor is a length that
// is known to be flushed.
func (r *opening) usableNote(base, floor uint64) *loadedNote {
	// A cut discards batches unread, and may follow a failed flush.
	if !r.hasNote || r.replay.Basis == "" || r.l.o.CutTo != nil || r.cut != nil {
		return nil
	}
	n := r.l.loadNote(r.replay.Basis, base, r.file, r.size)
	if n == nil || !intactFrom(r.file, n.Index, max(floor, n.Last.Flushed())) {
		return nil
	}
	return n
}

// intactFrom reports whether the batches of x are intact from the sequence proven on. They were flushed when the
// note was made. But release 0.12 may have truncated them, and lost power while it copied them again. A hole
// in them is then a torn tail, which only a full scan truncates.
func intactFrom(f vfs.File, x *segment.Index, proven uint64) bool {
	if proven >= x.Summary.Next {
		return true
	}
	from, ok := segment.BySequence(x.Entries, proven)
	if !ok {
		from = x.Entries[0]
	}
	w := segment.NewWindow(f, x.Summary.Size, walkChunk)
	for pos, seq := from.Position, from.Sequence; pos < x.Summary.Size; seq++ {
		b, err := wholeBatch(w, pos)
		if err == nil {
			b, err = batch.CheckStored(b)
		}
		if err != nil || b.Sequence() != seq {
			return false
		}
		pos += int64(len(b))
	}
	return true
}
