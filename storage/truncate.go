// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
)

// Truncate implements [Log]. The truncation is durable when it returns. Otherwise recovery could
// find removed batches after new ones and trust their recorded flushed lengths.
func (l *Disk) Truncate(length uint64) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.dropping.Lock()
	defer l.dropping.Unlock()
	l.noting.Lock()
	defer l.noting.Unlock()
	if err := l.truncate(length); err != nil {
		return fmt.Errorf("truncate log %s to length %d: %w", l.o.Dir, length, err)
	}
	return nil
}

func (l *Disk) truncate(length uint64) error {
	l.mu.Lock()
	err := l.usable()
	start, end, segs := l.start(), l.cursor.Sequence, l.segs
	l.mu.Unlock()
	switch {
	case err != nil:
		return err
	case length > end:
		return fmt.Errorf("the log ends before sequence %d: %w", end, ErrOutOfRange)
	case length < start:
		return fmt.Errorf("log starts at sequence %d: %w", start, ErrDropped)
	case length == end:
		return nil
	}
	if len(l.gaps) > 0 && length < l.gaps[len(l.gaps)-1].ToSequence {
		return fmt.Errorf("a repair left a gap up to sequence %d: %w", l.gaps[len(l.gaps)-1].ToSequence, ErrInvalid)
	}
	if err := l.voidEntries(); err != nil {
		return err
	}
	if err := l.clearFlushNote(); err != nil {
		return err
	}
	defer l.scheduleFlushNote()
	keep := len(segs)
	for keep > 0 && segs[keep-1].Base >= length {
		keep--
	}
	if keep == 0 {
		l.discardNote()
		return l.truncateAll(segs)
	}
	return l.truncateWithin(segs[keep-1], segs[keep:], length)
}

// truncateAll removes every segment but preserves the log's starting sequence and offset.
func (l *Disk) truncateAll(segs []*seg) error {
	first := segs[0]
	if first.Base > 0 || first.BaseOffset > 0 {
		// An empty gap records the position. Without it, the log would restart at offset 0.
		g := Gap{
			FromSequence: first.Base, ToSequence: first.Base, FromOffset: first.BaseOffset, ToOffset: first.BaseOffset,
			Reason: "the log was truncated to empty",
		}
		if _, ok := GapEndingAt(l.gaps, first.Base); !ok {
			if err := WriteGaps(l.o.FS, l.o.Dir, append(slices.Clone(l.gaps), g)); err != nil {
				return err
			}
			l.mu.Lock()
			l.gaps = append(slices.Clone(l.gaps), g)
			l.mu.Unlock()
		}
	}
	l.mu.Lock()
	l.segs = nil
	l.cursor = segment.Cursor{Sequence: first.Base, Offset: first.BaseOffset}
	l.flushed, l.flushedOffset = first.Base, first.BaseOffset
	l.invalidateReads()
	l.mu.Unlock()
	return l.removeNewestFirst(segs)
}

// truncateWithin ends the log inside s and removes the later segments. Steps that can fail
// harmlessly come first.
func (l *Disk) truncateWithin(s *seg, later []*seg, length uint64) (err error) {
	name := l.path(segment.Name(s.Base))
	noted := l.noteBefore(length, s)
	h := s.h
	if h == nil {
		f, err := l.o.FS.OpenFile(name)
		if err != nil {
			return err
		}
		h = newHandle(f)
	}
	scan, err := segment.Read(h.file, s.Size, segment.Options{Base: s.Base, From: noted, Stop: length})
	if err == nil && scan.Checkpoint == 0 && !scan.Cursor.InCheckpoint() {
		err = fmt.Errorf("segment %s was salvaged by a repair and has no checkpoint to resume from: %w", segment.Name(s.Base), ErrInvalid)
	}
	if err == nil && scan.Cursor.Sequence != length {
		err = &CorruptError{
			File: name, Pos: scan.Summary.Size, Sequence: scan.Cursor.Sequence, Offset: scan.Cursor.Offset,
			Reason: "damaged before the truncation point",
		}
	}
	if err != nil {
		if s.h == nil {
			h.release()
		}
		return err
	}

	if scan.Summary.Size < s.Size && length < l.State().Flushed {
		if err := writeCutNote(l.o.FS, l.o.Dir, length); err != nil {
			if s.h == nil {
				h.release()
			}
			return err
		}
		defer func() {
			if err == nil {
				err = l.removeCutNote()
			}
		}()
	}
	l.mu.Lock()
	l.segs = l.segs[:len(l.segs)-len(later)]
	l.adopt(s, scan, h)
	s.linked = true
	l.flushed, l.flushedOffset = min(l.flushed, length), min(l.flushedOffset, scan.Cursor.Offset)
	if l.cursor.InCheckpoint() {
		l.flushed, l.flushedOffset = s.Base, s.BaseOffset
	}
	l.invalidateReads()
	l.mu.Unlock()

	l.o.Files.forget(fileKey{l, s.Base})
	if err = l.removeNewestFirst(later); err != nil {
		return err
	}
	err = removeFile(l.o.FS, l.path(segment.IndexName(s.Base)))
	if err == nil {
		err = h.file.Truncate(scan.Summary.Size)
	}
	if err == nil {
		err = h.file.Sync()
	}
	if err != nil {
		return l.poisonWith(fmt.Errorf("cut %s: %w", name, err))
	}
	return nil
}

// adopt makes a scanned segment the one that receives appends. The caller holds mu.
func (l *Disk) adopt(s *seg, scan segment.Scan, h *handle) {
	s.Summary, s.checkpoint, s.sparse = scan.Summary, scan.CheckpointEnd, scan.Sparse
	s.h, s.reserved, s.granted, s.zeroed = h, scan.Summary.Size, 0, 0
	s.unflushed = unflushed{from: scan.Summary.Size}
	s.headers = nil // other batches will take the positions of truncated ones
	l.cursor = scan.Cursor
}

// invalidateReads discards cached positions and makes reads in flight retry. The caller holds mu.
func (l *Disk) invalidateReads() {
	l.epoch++
	l.recount()
	l.hints = hints{}
	l.indexes = indexCache{}
}

// removeNewestFirst deletes segments that are no longer part of the log. Each removal is durable
// before the next, so a power cut cannot leave a hole.
func (l *Disk) removeNewestFirst(segs []*seg) error {
	for _, s := range slices.Backward(segs) {
		if s.h != nil {
			s.h.release()
			s.h = nil
		}
		if err := l.removeSegment(s.Base); err != nil {
			return l.poisonWith(err)
		}
	}
	return nil
}

// removeSegment removes a segment durably, then its index.
func (l *Disk) removeSegment(base uint64) error {
	// Evict before and after: a reader with an older view can reopen the file until it is removed.
	l.o.Files.forget(fileKey{l, base})
	defer l.o.Files.forget(fileKey{l, base})
	_ = l.o.FS.Remove(l.path(segment.TimeIndexName(base))) // few segments have one, and a stray one is harmless
	return removeSegment(l.o.FS, l.path(segment.Name(base)), l.path(segment.IndexName(base)), l.o.Dir)
}

func removeSegment(fsys vfs.FS, name, index, dir string) error {
	// It may be gone already: an earlier try removed it, and failed to flush the directory.
	if err := removeFile(fsys, name); err != nil {
		return fmt.Errorf("remove segment: %w", err)
	}
	if err := fsys.SyncDir(dir); err != nil {
		return fmt.Errorf("remove segment %s: flush directory: %w", name, err)
	}
	if err := removeFile(fsys, index); err != nil {
		return fmt.Errorf("remove index: %w", err)
	}
	return nil
}

// minSegments returns how many of the newest segments must be kept. That is two while the newest
// checkpoint is unflushed, because recovery might remove its segment, and otherwise one. The caller
// holds mu.
func (l *Disk) minSegments() int {
	if n := l.newest(); n != nil && l.flushed <= n.Base {
		return 2
	}
	return 1
}

// DropBefore implements [Log]. It removes segments oldest first, each durably, so a power cut
// cannot leave a hole. Segments that a [Disk.Export] has yet to read are removed afterwards.
func (l *Disk) DropBefore(seq uint64) (int64, error) {
	l.dropping.Lock()
	defer l.dropping.Unlock()
	seq = l.holds.limit(seq)
	var freed int64
	if l.unflushedDrop { // or a power cut could leave the older of two segments, and not the newer
		if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
			return 0, fmt.Errorf("drop from log %s: flush directory: %w", l.o.Dir, err)
		}
		l.unflushedDrop = false
	}
	for {
		l.mu.Lock()
		if l.closed {
			l.mu.Unlock()
			return freed, fmt.Errorf("drop from log %s: %w", l.o.Dir, ErrClosed)
		}
		if len(l.segs) <= l.minSegments() || l.segs[0].Next > seq {
			l.mu.Unlock()
			return freed, nil
		}
		s := l.segs[0]
		l.segs = l.segs[1:]
		l.bytes -= s.Size
		l.indexes.forget(s.Base)
		l.mu.Unlock()
		if err := l.removeSegment(s.Base); err != nil {
			if _, gone := l.o.FS.Stat(l.path(segment.Name(s.Base))); errors.Is(gone, ErrNotExist) {
				l.unflushedDrop = true // keep it out of the log, or readers would report damage
				return freed + s.Size, fmt.Errorf("drop from log %s: %w", l.o.Dir, err)
			}
			l.mu.Lock()
			l.bytes += s.Size
			l.segs = append([]*seg{s}, l.segs...) // the file still exists; a later call retries
			l.mu.Unlock()
			return freed, fmt.Errorf("drop from log %s: %w", l.o.Dir, err)
		}
		freed += s.Size
	}
}
