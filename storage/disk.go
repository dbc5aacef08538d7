// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Disk is a [Log] stored in segment files.
//
// Its five locks are taken in the order declared. The first four serialize I/O and are held during
// it. mu never is, so State and a read's bookkeeping never wait for the disk.
type Disk struct {
	o   Options
	log *slog.Logger

	writer        sync.Mutex // one Append or Truncate at a time
	flushing      ioLock     // one flush at a time: the kernel reports a write error only once
	dropping      sync.Mutex // one removal of old segments at a time
	noting        ioLock     // one change of the state note, or one truncation, at a time
	unflushedDrop bool       // a segment was removed, and the directory not flushed; under dropping
	holds         holds      // under dropping
	noted         noted      // under flushing
	journaled     bool       // some flushed bytes are durable only in the journal; under flushing
	usualAppend   usualSize  // under writer
	skipNote      uint64     // the offset in the skip note, or 0 if it is yet to be read; under writer
	costWindow    uint64     // see [flushCosts.observe]

	mu            sync.Mutex
	segs          []*seg // oldest first; the last is written to
	cursor        segment.Cursor
	neverAppended bool // the first batch, not yet appended, sets the log's starting position
	gaps          []Gap
	flushed       uint64
	flushedOffset uint64
	flushNoteDue  time.Time // see [Disk.FlushNoteDue]
	bytes         int64     // total size of the segment files
	mayHold       bool      // see [Disk.HoldSmallAppends]
	lastShared    bool      // the journal served the last FlushShared that had work
	poison        error
	closed        bool
	epoch         uint64   // counts truncations; a read retries if it changes
	note          noteInfo // the state note that is in the directory
	discards      uint64   // counts removals of the state note; a renewal is dropped if it changes
	readers       sync.WaitGroup
	hints         hints
	indexes       indexCache
}

// seg is one segment. Disk.mu guards its fields. Changing the newest segment also requires
// Disk.writer.
type seg struct {
	segment.Summary
	checkpoint int64 // position after the checkpoint; set only for the newest segment

	// The remaining fields are set only for the newest segment.
	h        *handle
	sparse   segment.Sparse
	linked   bool  // the segment's directory entry is durable
	reserved int64 // end of the last attempted preallocation
	granted  int64 // end of the last successful preallocation
	zeroed   int64 // end of the zeros written ahead; none remain if it is below Size

	unflushed unflushed
	headers   noteHeaders
}

var _ Log = (*Disk)(nil)

// Create returns an empty log in a directory that has none. It writes nothing until the first
// append. That append must start with a checkpoint, which sets the log's first sequence and offset.
func Create(o Options) (*Disk, error) {
	l, err := newDisk(o)
	if err != nil {
		return nil, err
	}
	names, err := l.o.FS.List(l.o.Dir)
	if err != nil && !errors.Is(err, ErrNotExist) {
		return nil, fmt.Errorf("create log %s: %w", l.o.Dir, err)
	}
	for _, name := range names {
		if _, suffix, ok := segment.ParseName(name); (ok && suffix == segment.Suffix) || name == GapsName {
			return nil, fmt.Errorf("create log %s: its directory already contains %s: %w", l.o.Dir, name, ErrExist)
		}
	}
	l.neverAppended = true
	return l, nil
}

func newDisk(o Options) (*Disk, error) {
	if o.FS == nil || o.Dir == "" || o.ID.IsZero() {
		return nil, fmt.Errorf("log options: file system, directory and log id are required: %w", ErrInvalid)
	}
	if o.SegmentBytes == 0 {
		o.SegmentBytes = DefaultSegmentBytes
	}
	if o.SegmentBytes < MinSegmentBytes {
		return nil, fmt.Errorf("log options: segment size of %d bytes is below the minimum of %d: %w", o.SegmentBytes, MinSegmentBytes, ErrInvalid)
	}
	if o.Files == nil {
		o.Files = NewFiles(DefaultOpenFiles)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Disk{o: o, flushing: newIOLock(), noting: newIOLock(), log: o.Logger.With("log", o.ID, "shard", o.Shard)}, nil
}

func (l *Disk) path(name string) string { return path.Join(l.o.Dir, name) }

// tail returns the newest segment, or nil if there is none.
func (l *Disk) tail() *seg {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest()
}

// newest is tail for a caller that holds mu.
func (l *Disk) newest() *seg {
	if len(l.segs) == 0 {
		return nil
	}
	return l.segs[len(l.segs)-1]
}

// State describes the log.
func (l *Disk) State() State {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := State{
		StartSequence: l.cursor.Sequence, StartOffset: l.cursor.Offset,
		Length: l.cursor.Sequence, NextOffset: l.cursor.Offset, Generation: l.cursor.Generation,
		Flushed: l.flushed, FlushedOffset: l.flushedOffset,
		LastAppendTime: l.cursor.AppendTime, OldestAppendTime: l.cursor.AppendTime,
		Bytes: l.bytes, Segments: len(l.segs), NeedsCheckpoint: l.needsCheckpoint(), Poisoned: l.poison != nil,
	}
	if len(l.segs) > 0 {
		s.StartSequence, s.StartOffset, s.OldestAppendTime = l.segs[0].Base, l.segs[0].BaseOffset, l.segs[0].FirstTime
		n := l.newest()
		s.CheckpointBytes = max(0, n.checkpoint-segment.HeaderSize)
		s.SegmentBytes = n.Size - max(n.checkpoint, segment.HeaderSize)
	}
	return s
}

// recount recomputes the total size of the segments. The caller holds mu.
func (l *Disk) recount() {
	l.bytes = 0
	for _, s := range l.segs {
		l.bytes += s.Size
	}
}

// needsCheckpoint reports whether the log is empty or ends in a gap.
func (l *Disk) needsCheckpoint() bool {
	n := l.newest()
	return n == nil || n.Next != l.cursor.Sequence
}

// Segments describes every segment, oldest first.
func (l *Disk) Segments() []SegmentInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]SegmentInfo, len(l.segs))
	for i, s := range l.segs {
		out[i] = infoOf(s.Summary)
	}
	return out
}

func infoOf(s segment.Summary) SegmentInfo {
	return SegmentInfo{
		BaseSequence: s.Base, NextSequence: s.Next, BaseOffset: s.BaseOffset, NextOffset: s.NextOffset,
		Generation: s.Generation, FirstAppendTime: s.FirstTime, LastAppendTime: s.LastTime, Bytes: s.Size,
	}
}

// usable returns an error if the log is closed or poisoned. The caller holds mu.
func (l *Disk) usable() error {
	if l.closed {
		return ErrClosed
	}
	return l.poison
}

// poisonWith closes the log for writing and returns the first cause recorded.
func (l *Disk) poisonWith(cause error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.poison == nil {
		l.poison = fmt.Errorf("%w: %w", ErrPoisoned, cause)
		l.log.Error("log is closed for writing", "flushed", l.flushed, "length", l.cursor.Sequence, "error", cause)
	}
	return l.poison
}

// Close flushes the log unless it is poisoned, waits for reads in flight and closes all files.
func (l *Disk) Close() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	poisoned := l.poison != nil
	l.mu.Unlock()
	var err error
	if !poisoned {
		_, err = l.flush()
		l.noteFlush(true)
	}
	l.mu.Lock()
	l.closed = true
	n := l.newest()
	l.mu.Unlock()
	l.readers.Wait()
	l.o.Files.forgetLog(l)
	if n != nil && n.h != nil {
		if err == nil && !poisoned {
			l.trim(n)
		}
		n.h.release()
	}
	if err != nil {
		return fmt.Errorf("close log %s: %w", l.o.Dir, err)
	}
	return nil
}

// trim releases the preallocated and zeroed space after the end of a segment.
func (l *Disk) trim(s *seg) {
	if max(s.reserved, s.zeroed) <= s.Size {
		return
	}
	if err := s.h.file.Truncate(s.Size); err != nil {
		l.log.Warn("cannot release preallocated space", "file", segment.Name(s.Base), "error", err)
	}
}

// Replay implements [Log].
func (l *Disk) Replay(fn func(batch.Batch) error) error { return l.ReplayFromNote(Replayer{Visit: fn}) }

// replay calls fn with each batch of the newest segment from a position on. The caller holds the writer lock.
func (s *seg) replay(pos int64, fn func(batch.Batch) error) error {
	w := segment.NewWindow(s.h.file, s.Size, replayChunk)
	for pos < s.Size {
		b, err := wholeBatch(w, pos)
		if err != nil {
			return err
		}
		if err := fn(b); err != nil {
			return err
		}
		pos += int64(len(b))
	}
	return nil
}

// wholeBatch returns the batch at pos. It verifies only what [segment.Window.Head] does.
func wholeBatch(w *segment.Window, pos int64) (batch.Batch, error) {
	_, size, err := w.Head(pos)
	if err != nil {
		return nil, err
	}
	raw, err := w.Bytes(pos, size)
	return slices.Clip(raw), err
}

const replayChunk = 1 << 20

// removeFile removes a file that may be gone already.
func removeFile(fsys vfs.FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, ErrNotExist) {
		return err
	}
	return nil
}

// ioLock is a mutex that is held during flushes. It is a channel, because virtual time in tests does
// not advance while a goroutine waits for a sync.Mutex.
type ioLock chan struct{}

func newIOLock() ioLock { return make(ioLock, 1) }

func (l ioLock) Lock()   { l <- struct{}{} }
func (l ioLock) Unlock() { <-l }

func (l ioLock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
