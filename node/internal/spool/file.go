// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"

	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// file is the spool on disk. Lines are appended to one half. When that is full, the entries that still wait
// are rewritten to the other, so the file needs no space beyond what it has preallocated.
type file struct {
	fs       vfs.FS
	name     string
	halfSize int
	handle   vfs.File // nil until open has succeeded

	epoch uint64
	spare int // the half that the next rewrite uses

	// salt is that of the half in use. It is empty if the next write must be a rewrite: after a start, the
	// half may end in a torn line, and after a failure its pages cannot be trusted.
	salt string
	end  int // bytes in the half in use
}

func newFile(fs vfs.FS, dir string, halfSize int) *file {
	return &file{fs: fs, name: path.Join(dir, FileName), halfSize: halfSize}
}

func (f *file) isOpen() bool { return f.handle != nil }

// open creates the file if it is missing, and returns its entries. After an error it may be called again.
func (f *file) open() ([]control.AuditEntry, error) {
	handle, err := f.fs.OpenFile(f.name)
	if errors.Is(err, vfs.ErrNotExist) {
		handle, err = f.fs.Create(f.name)
	}
	if err != nil {
		return nil, err
	}
	stored, err := f.load(handle)
	if err != nil {
		_ = handle.Close() // nothing was written through it
		return nil, fmt.Errorf("open %s: %w", f.name, err)
	}
	// Without the space, writes may still succeed. Those that fail are reported.
	_ = handle.Preallocate(int64(2 * f.halfSize))
	f.handle, f.epoch, f.spare = handle, stored.epoch, stored.spare
	return stored.entries, nil
}

func (f *file) load(handle vfs.File) (contents, error) {
	size, err := handle.Size()
	if err != nil {
		return contents{}, err
	}
	data := make([]byte, min(size, int64(2*f.halfSize)))
	if _, err := io.ReadFull(io.NewSectionReader(handle, 0, size), data); err != nil {
		return contents{}, err
	}
	return decodeFile(data, f.halfSize)
}

// append adds records to the half in use. It reports false, and does nothing, if a rewrite is needed.
func (f *file) append(records []record, flush bool) (appended bool, err error) {
	var data []byte
	for _, r := range records {
		data = appendLine(data, f.salt, r)
	}
	if f.salt == "" || f.end+len(data) > f.halfSize {
		return false, nil
	}
	_, err = f.handle.WriteAt(data, int64((1-f.spare)*f.halfSize+f.end))
	if err == nil && flush {
		err = f.handle.Sync()
	}
	if err != nil {
		f.salt = ""
		return true, err
	}
	f.end += len(data)
	return true, nil
}

// rewrite durably replaces the file's contents.
func (f *file) rewrite(entries []control.AuditEntry) error {
	if f.salt == "" {
		// A killed process may have left the file's name or its latest rewrite unflushed. The spare half would
		// then hold the only durable entries.
		if err := errors.Join(f.handle.Sync(), f.fs.SyncDir(path.Dir(f.name))); err != nil {
			return err
		}
	}
	f.salt = ""
	f.epoch++
	salt := rand.Text()
	data := encodeHalf(f.epoch, salt, entries)
	if len(data) > f.halfSize { // only if the file was opened late, and its entries were added to maxHeld others
		return fmt.Errorf("write %s: %d entries do not fit", f.name, len(entries))
	}
	if _, err := f.handle.WriteAt(data, int64(f.spare*f.halfSize)); err != nil {
		return err
	}
	// The other half must not become the spare one before this one is durable.
	if err := f.handle.Sync(); err != nil {
		return err
	}
	f.spare, f.salt, f.end = 1-f.spare, salt, len(data)
	return nil
}

func (f *file) close() {
	if f.handle != nil {
		_ = f.handle.Close() // whatever had to be durable was flushed
		f.handle = nil
	}
}
