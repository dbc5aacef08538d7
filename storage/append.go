// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync"
	"syscall"

	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

const (
	// joinBytes is the largest write of several joined batches.
	joinBytes = 1 << 20
	// directBytes is the size from which copying a batch costs more than a write of its own.
	directBytes = 128 << 10
)

// Append implements [Log].
func (l *Disk) Append(batches ...batch.Batch) error {
	if len(batches) == 0 {
		return nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.admit(batches); err != nil {
		return fmt.Errorf("append to log %s: %w", l.o.Dir, err)
	}
	return l.appendAdmitted(batches)
}

// appendAdmitted writes validated batches. The caller holds the writer lock.
func (l *Disk) appendAdmitted(batches []batch.Batch) error {
	if err := l.noteSkips(batches); err != nil {
		return fmt.Errorf("append to log %s: %w", l.o.Dir, err)
	}
	for len(batches) > 0 {
		n, err := l.appendGroup(batches)
		if err != nil {
			return fmt.Errorf("append to log %s: %w", l.o.Dir, err)
		}
		batches = batches[n:]
	}
	return nil
}

// admit validates all batches before any is written.
func (l *Disk) admit(batches []batch.Batch) error {
	l.mu.Lock()
	c, neverAppended, needs, err := l.cursor, l.neverAppended, l.needsCheckpoint(), l.usable()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return admit(c, neverAppended, needs, batches)
}

func admit(c segment.Cursor, neverAppended, needsCheckpoint bool, batches []batch.Batch) error {
	for i, b := range batches {
		if n, err := batch.Peek(b); err != nil || n != len(b) || !segment.Assigned(b) {
			return fmt.Errorf("batch %d of %d is malformed or has no assigned sequence: %w", i+1, len(batches), ErrInvalid)
		}
	}
	first := batches[0]
	if needsCheckpoint && !first.IsCheckpointStart() {
		return fmt.Errorf("batch %d: a segment must start with a checkpoint: %w", first.Sequence(), ErrCheckpoint)
	}
	if neverAppended {
		c = segment.Cursor{Sequence: first.Sequence(), Fresh: true}
	}
	for _, b := range batches {
		if err := c.Accept(b); err != nil {
			return err
		}
	}
	return nil
}

// appendGroup writes batches up to the next required flush and returns their number. If the write
// fails, none of them remains.
func (l *Disk) appendGroup(batches []batch.Batch) (int, error) {
	l.mu.Lock()
	c, neverAppended, flushed := l.cursor, l.neverAppended, l.flushed
	needsSegment := l.needsCheckpoint()
	l.mu.Unlock()
	first := batches[0]
	if neverAppended {
		c, flushed = segment.Cursor{Sequence: first.Sequence(), Fresh: true}, first.Sequence()
	}
	if first.Flushed() > flushed {
		var err error
		if flushed, err = l.Flush(); err != nil {
			return 0, err
		}
		if first.Flushed() > flushed {
			return 0, fmt.Errorf("batch %d records a flushed length of %d, but this log has flushed %d: %w", first.Sequence(), first.Flushed(), flushed, ErrOrder)
		}
	}
	n, complete := 0, false
	for n < len(batches) && !complete {
		b := batches[n]
		if n > 0 && (b.IsCheckpointStart() || b.Flushed() > flushed) {
			break
		}
		if err := c.Accept(b); err != nil {
			return 0, err
		}
		complete = b.IsCheckpoint() && !c.InCheckpoint()
		n++
	}
	var err error
	if first.IsCheckpointStart() || needsSegment {
		err = l.roll(batches[:n], c, complete)
	} else {
		err = l.extend(batches[:n], c, complete)
	}
	if err == nil && complete {
		_, err = l.Flush() // a checkpoint must be durable before anything follows it
	}
	return n, err
}

// extend appends batches to the newest segment.
func (l *Disk) extend(batches []batch.Batch, c segment.Cursor, complete bool) error {
	s := l.tail()
	end, err := l.writeOrHold(s, batches)
	if err != nil && end == s.Size && writeProtected(err) {
		// There is nothing to undo. Trying would fail too, and poison a log that is intact.
		return fmt.Errorf("write %s: %w", segment.Name(s.Base), err)
	}
	if err != nil {
		return l.rollBackWrite(s, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sharesFlushes() {
		s.unflushed.add(s.Size, end, l.twiceLimit(), batches)
	}
	l.advance(s, batches, c, complete, end)
	return nil
}

// writeOrHold puts batches after the end of the newest segment, and returns the position reached, even
// on error.
func (l *Disk) writeOrHold(s *seg, batches []batch.Batch) (int64, error) {
	size := sizeOf(batches)
	l.usualAppend.add(size)
	l.preallocate(s, s.Size+size)
	if l.holdsAppend(s, size) {
		if err := s.h.file.hold(s.Size, batches); err != nil {
			return s.Size, err
		}
		return s.Size + size, nil
	}
	end, err := l.write(s.h.file, s.Size, nil, batches)
	if err == nil {
		l.zeroAhead(s, end, size)
	}
	return end, err
}

// advance makes written batches part of the log. The caller holds mu.
func (l *Disk) advance(s *seg, batches []batch.Batch, c segment.Cursor, complete bool, end int64) {
	pos := s.Size
	for _, b := range batches {
		s.sparse.Add(b, pos)
		s.headers = s.headers.with(b, pos, l.o.NoteHeaderBytes)
		pos += int64(len(b))
	}
	l.bytes += end - s.Size
	s.Next, s.NextOffset, s.Generation, s.LastTime, s.Size = c.Sequence, c.Offset, c.Generation, c.AppendTime, end
	if complete {
		s.checkpoint = end
	}
	l.cursor = c
}

func sizeOf(batches []batch.Batch) int64 {
	var n int64
	for _, b := range batches {
		n += int64(len(b))
	}
	return n
}

// write writes prefix and batches at pos and returns the position reached, even on error. Several
// small batches are copied into one buffer, because a system call costs more than the copy.
func (l *Disk) write(f vfs.File, pos int64, prefix []byte, batches []batch.Batch) (int64, error) {
	if len(prefix) == 0 && len(batches) == 1 {
		return writeAt(f, batches[0], pos)
	}
	buf := getBuffer(int64(len(prefix)) + sizeOf(batches))
	defer putBuffer(buf)
	*buf = append(*buf, prefix...)
	for _, b := range batches {
		direct := len(b) >= directBytes
		if len(*buf) > 0 && (direct || len(*buf)+len(b) > joinBytes) {
			var err error
			if pos, err = writeAt(f, *buf, pos); err != nil {
				return pos, err
			}
			*buf = (*buf)[:0]
		}
		if direct {
			var err error
			if pos, err = writeAt(f, b, pos); err != nil {
				return pos, err
			}
			continue
		}
		*buf = append(*buf, b...)
	}
	if len(*buf) == 0 {
		return pos, nil
	}
	return writeAt(f, *buf, pos)
}

func writeAt(f vfs.File, p []byte, pos int64) (int64, error) {
	n, err := f.WriteAt(p, pos)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	return pos + int64(n), err
}

// writeProtected reports whether err means that the file or its file system is read-only.
func writeProtected(err error) bool {
	return errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) || errors.Is(err, vfs.ErrReadOnly)
}

// rollBackWrite durably removes the bytes of a failed write, so that a refused batch cannot
// reappear after a power cut. If that fails too, the file's contents are unknown and the log is
// poisoned.
func (l *Disk) rollBackWrite(s *seg, cause error) error {
	l.flushing.Lock()
	defer l.flushing.Unlock()
	s.reserved, s.granted, s.zeroed = s.Size, 0, 0
	if err := s.h.file.Truncate(s.Size); err != nil {
		return l.poisonWith(errors.Join(cause, fmt.Errorf("truncate the failed write: %w", err)))
	}
	if err := s.h.file.Sync(); err != nil {
		return l.poisonWith(errors.Join(cause, fmt.Errorf("flush the truncation: %w", err)))
	}
	return fmt.Errorf("write %s: %w", segment.Name(s.Base), cause)
}

// roll creates a segment from batches, which start a checkpoint or follow a gap. It flushes the old
// segment first, so the existence of a segment proves that the previous one has no torn tail.
func (l *Disk) roll(batches []batch.Batch, c segment.Cursor, complete bool) error {
	base := batches[0].Sequence()
	old := l.tail()
	if old != nil {
		if _, err := l.Flush(); err != nil {
			return err
		}
		if err := l.leaveSegment(); err != nil {
			return err
		}
		// Held until the new segment is the newest, or a renewal could install a note of the old one.
		l.noting.Lock()
		defer l.noting.Unlock()
		l.discardNote()
	} else if err := l.makeDir(); err != nil {
		return err
	}
	name := l.path(segment.Name(base))
	f, err := l.o.FS.Create(name)
	if err != nil {
		return fmt.Errorf("create segment: %w", err)
	}
	s := &seg{
		h:    newHandle(f),
		Base: base, BaseOffset: batches[0].BaseOffset(), FirstTime: batches[0].AppendTime(), Size: segment.HeaderSize,
	}
	l.preallocate(s, segment.HeaderSize+sizeOf(batches))
	head := segment.Header{ID: l.o.ID, Shard: l.o.Shard, Base: base}.Append(nil)
	end, err := l.write(f, 0, head, batches)
	if err != nil {
		s.h.release()
		return l.rollBackSegment(name, err)
	}
	l.mu.Lock()
	l.segs = append(l.segs, s)
	l.bytes += s.Size
	l.advance(s, batches, c, complete, end)
	if l.neverAppended || old == nil {
		l.neverAppended, l.flushed, l.flushedOffset = false, base, s.BaseOffset
	}
	l.mu.Unlock()
	if old != nil {
		l.seal(old)
	}
	return nil
}

// rollBackSegment durably removes a new segment whose first write failed, so that recovery does not
// look for data in it.
func (l *Disk) rollBackSegment(name string, cause error) error {
	err := l.o.FS.Remove(name)
	if err == nil {
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	if err != nil {
		return l.poisonWith(errors.Join(cause, fmt.Errorf("remove incomplete segment: %w", err)))
	}
	return fmt.Errorf("create segment %s: %w", path.Base(name), cause)
}

// seal makes a flushed segment read-only. It writes the index and moves the open file to the file
// cache.
func (l *Disk) seal(s *seg) {
	l.trim(s)
	x := &segment.Index{ID: l.o.ID, Shard: l.o.Shard, Summary: s.Summary, Entries: s.sparse.Sealed()}
	l.mu.Lock()
	h := s.h
	s.h, s.sparse, s.headers = nil, segment.Sparse{}, nil
	l.indexes.put(s.Base, x.Entries)
	l.mu.Unlock()
	l.o.Files.add(fileKey{l, s.Base}, h, nil)
	l.writeIndex(x)
}

// makeDir creates the shard's directory and flushes each level of its path.
func (l *Disk) makeDir() error {
	root := path.Dir(path.Dir(path.Clean(l.o.Dir)))
	for root != path.Dir(root) {
		if info, err := l.o.FS.Stat(root); err == nil && info.Dir {
			break
		}
		root = path.Dir(root)
	}
	return vfs.MakeDir(l.o.FS, root, l.o.Dir)
}

// writeBuffers holds *[]byte. It is no field of [Files], because the runtime keeps a pool reachable for two
// collections after its last use, and would keep the logs with it. A simulation's heap then grows without bound.
var writeBuffers sync.Pool

// getBuffer returns an empty pooled buffer for about n bytes. Return it with putBuffer.
func getBuffer(n int64) *[]byte {
	if p, ok := writeBuffers.Get().(*[]byte); ok {
		return p
	}
	return new(make([]byte, 0, min(n, joinBytes)))
}

func putBuffer(p *[]byte) {
	if cap(*p) <= joinBytes {
		*p = (*p)[:0]
		writeBuffers.Put(p)
	}
}
