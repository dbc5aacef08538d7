// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"margay.dev/storage/vfs"
)

// FlushNote is a position up to which a log was flushed. It is stored outside the log's directory,
// so that a segment file that was removed, shortened or replaced by an older version is recognized
// as damage.
//
// The note is a lower bound. It is written after a flush and is not flushed itself, so it may be
// stale or unreadable after a power cut. It is lowered durably before a truncation.
type FlushNote struct{ Length, NextOffset uint64 }

const (
	flushNoteMagic = "MGF1"
	flushNoteSize  = 24
	// flushNoteInterval is the least time between two notes, unless a segment begins or the log closes.
	flushNoteInterval = 100 * time.Millisecond
	// flushNoteDelay is how long a note that lags waits for the next flush. A busy log thus needs no timer.
	flushNoteDelay = time.Second
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ReadFlushNote returns the note in a file. If the file is missing, empty or invalid, it returns
// the zero note.
func ReadFlushNote(fsys vfs.FS, name string) (FlushNote, error) {
	f, err := fsys.OpenRead(name)
	if errors.Is(err, ErrNotExist) {
		return FlushNote{}, nil
	}
	if err != nil {
		return FlushNote{}, err
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	b, le := make([]byte, flushNoteSize), binary.LittleEndian
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return FlushNote{}, fmt.Errorf("read %s: %w", name, err)
	}
	if string(b[:4]) != flushNoteMagic || le.Uint32(b[20:]) != crc32.Checksum(b[:20], castagnoli) {
		return FlushNote{}, nil
	}
	return FlushNote{le.Uint64(b[4:]), le.Uint64(b[12:])}, nil
}

func (n FlushNote) encode() []byte {
	le := binary.LittleEndian
	b := le.AppendUint64(le.AppendUint64([]byte(flushNoteMagic), n.Length), n.NextOffset)
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// write replaces the note in a file. If the file does not exist, it returns [ErrNotExist].
func (n FlushNote) write(fsys vfs.FS, name string, durably bool) error {
	f, err := fsys.OpenFile(name)
	if err != nil {
		return err
	}
	if _, err = writeAt(f, n.encode(), 0); err == nil && durably {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// noted is the last flush note that a log wrote or found. Disk.flushing guards it.
type noted struct {
	length uint64
	at     time.Time
}

// noteFlush records the flushed position if it has risen. Unless force is set, it skips a note
// that would follow the last one too soon. The caller holds the flushing lock.
func (l *Disk) noteFlush(force bool) {
	if l.o.FlushNote == "" {
		return
	}
	l.mu.Lock()
	n := FlushNote{l.flushed, l.flushedOffset}
	l.mu.Unlock()
	var at time.Time
	if l.o.Clock != nil {
		at = l.o.Clock.Now()
		force = force || at.Sub(l.noted.at) >= flushNoteInterval
	}
	if n.Length <= l.noted.length || (!force && l.o.Clock != nil) {
		return
	}
	// A stale note is safe, and the next flush tries again.
	if n.write(l.o.FS, l.o.FlushNote, false) == nil {
		l.noted = noted{n.Length, at}
	}
}

// scheduleFlushNote sets when [Disk.CatchUpFlushNote] is due. It must follow each change of the note or of the
// segment's flushed length. The caller holds the flushing lock.
func (l *Disk) scheduleFlushNote() {
	due := l.now().Add(flushNoteDelay)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.o.FlushNote == "" || l.flushed <= l.noted.length {
		due = time.Time{}
	}
	l.flushNoteDue = due
}

// FlushNoteDue returns when the caller must call [Disk.CatchUpFlushNote], by [Options.Clock]. It returns the zero time
// if the note needs no call.
func (l *Disk) FlushNoteDue() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flushNoteDue
}

// CatchUpFlushNote notes the last flush of a log that has become idle. No later batch proves that flush, so damage to
// its batches would otherwise pass for a torn tail. It makes one attempt, and never waits for a flush.
func (l *Disk) CatchUpFlushNote() {
	if !l.flushing.TryLock() {
		l.setFlushNoteDue(l.now().Add(flushNoteDelay))
		return
	}
	defer l.flushing.Unlock()
	// The note describes the segment, which may lack what only the journal has flushed. The write-back notes that.
	if l.isUsable() && !l.journaled {
		previous := l.noted.at
		l.noteFlush(true)
		l.noted.at = previous // or the first flush after a pause could go unnoted
	}
	l.setFlushNoteDue(time.Time{})
}

func (l *Disk) setFlushNoteDue(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flushNoteDue = at
}

// clearFlushNote durably resets the note before a truncation. The caller holds the flushing lock.
func (l *Disk) clearFlushNote() error {
	if l.o.FlushNote == "" {
		return nil
	}
	l.noted = noted{}
	if err := (FlushNote{}).write(l.o.FS, l.o.FlushNote, true); err != nil && !errors.Is(err, ErrNotExist) {
		return fmt.Errorf("clear %s: %w", l.o.FlushNote, err)
	}
	return nil
}

// Floor returns the length that the segments of a log with these gaps must reach. It is zero if a
// repair has accepted the loss of everything up to the note.
func (n FlushNote) Floor(gaps []Gap) uint64 {
	if len(gaps) > 0 && gaps[len(gaps)-1].ToSequence >= n.Length {
		return 0
	}
	return n.Length
}
