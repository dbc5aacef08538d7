// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"io"
	"sync"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

const (
	// maxHeldAppend is the largest append that is held. A larger one is worth a write of its own.
	maxHeldAppend = 32 << 10
	// maxHeld bounds the bytes that one log holds. The journal's size bounds those of all logs, because
	// its write-back writes them.
	maxHeld = 128 << 10
)

// tailFile is a segment file whose last bytes may be held in memory, and written later in one piece.
// Reads see those bytes. Any other call writes them first, except Close, which drops them.
//
// Held bytes are lost with the process, as unflushed bytes are with the power. That is safe because a
// flush either puts them in the journal or calls Sync.
type tailFile struct {
	vfs.File

	// mu is never held during I/O. Two callers may therefore write the same held bytes, which is harmless.
	mu      sync.Mutex
	buf     *[]byte // pooled; nil if nothing is held
	from    int64   // position of buf
	written int     // bytes of buf that are in the file
	writers int     // calls that are writing from buf, which must not be reused meanwhile
}

var tailBuffers = sync.Pool{New: func() any { return new([]byte) }} //nolint:gochecknoglobals // a cache

// held returns the bytes that are not in the file, and their position. The caller holds mu.
func (f *tailFile) held() (pos int64, data []byte) {
	if f.buf == nil {
		return 0, nil
	}
	return f.from + int64(f.written), (*f.buf)[f.written:]
}

// inFile returns how many of the segment's first size bytes are in the file.
func (f *tailFile) inFile(size int64) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if pos, data := f.held(); len(data) > 0 {
		return min(size, pos)
	}
	return size
}

// hold adds batches at pos, which must be the end of the segment. If it fails, they are not added.
func (f *tailFile) hold(pos int64, batches []batch.Batch) error {
	if pos-f.inFile(pos)+sizeOf(batches) > maxHeld {
		if err := f.writeHeld(); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.buf == nil {
		f.buf, f.from, f.written = tailBuffers.Get().(*[]byte), pos, 0
	}
	for _, b := range batches {
		*f.buf = append(*f.buf, b...)
	}
	return nil
}

// writeHeld writes the held bytes. If it fails, they all stay.
func (f *tailFile) writeHeld() error {
	buf, pos, data := f.beginWrite()
	if buf == nil {
		return nil
	}
	end, err := writeAt(f.File, data, pos)
	if err != nil {
		end = pos
	}
	f.endWrite(buf, end)
	return err
}

// beginWrite returns the held bytes and their buffer, which is nil if there are none.
func (f *tailFile) beginWrite() (buf *[]byte, pos int64, data []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.buf != nil {
		f.writers++
	}
	pos, data = f.held()
	return f.buf, pos, data
}

// endWrite records that the file has buf's bytes before end.
func (f *tailFile) endWrite(buf *[]byte, end int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writers--
	if f.buf != buf { // another caller has written all of it
		return
	}
	f.written = max(f.written, int(end-f.from))
	if f.written < len(*buf) { // the write failed, or more was added meanwhile
		return
	}
	f.buf = nil
	if f.writers == 0 {
		*buf = (*buf)[:0]
		tailBuffers.Put(buf)
	}
}

func (f *tailFile) ReadAt(p []byte, pos int64) (int, error) {
	inFile, copied := f.readHeld(p, pos)
	if inFile > 0 {
		if n, err := f.File.ReadAt(p[:inFile], pos); n < inFile {
			return n, err
		}
	}
	if inFile+copied < len(p) {
		return inFile + copied, io.EOF
	}
	return len(p), nil
}

// readHeld copies the held part of a read into p. That part follows the first inFile bytes.
func (f *tailFile) readHeld(p []byte, pos int64) (inFile, copied int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	from, data := f.held()
	if len(data) == 0 || pos+int64(len(p)) <= from {
		return len(p), 0
	}
	inFile = int(max(from-pos, 0))
	skip := min(max(pos-from, 0), int64(len(data)))
	return inFile, copy(p[inFile:], data[skip:])
}

func (f *tailFile) WriteAt(p []byte, pos int64) (int, error) {
	if err := f.writeHeld(); err != nil { // first, so that the file has no hole
		return 0, err
	}
	return f.File.WriteAt(p, pos)
}

func (f *tailFile) Truncate(size int64) error {
	if err := f.writeHeld(); err != nil {
		return err
	}
	return f.File.Truncate(size)
}

func (f *tailFile) Sync() error {
	if err := f.writeHeld(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *tailFile) Size() (int64, error) {
	if err := f.writeHeld(); err != nil {
		return 0, err
	}
	return f.File.Size()
}

// HoldSmallAppends sets whether small appends may stay in memory while the log shares its flushes, so
// that the segment is written in larger pieces. They are read and flushed as usual, but until a flush
// they do not survive the process. Afterwards the journal may have the disk's only copy. It is off at
// first, and suits a log that flushes every append and has copies elsewhere.
func (l *Disk) HoldSmallAppends(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mayHold = on
}

// holdsAppend reports whether an append of size bytes to s stays in memory. The caller holds the
// writer lock.
func (l *Disk) holdsAppend(s *seg, size int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Without allocated blocks, a full disk would fail the write after the batches were acknowledged.
	return l.mayHold && l.lastShared && size <= maxHeldAppend && s.Size+size <= s.granted
}
