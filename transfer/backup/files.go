// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path/filepath"

	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
)

// fileWriter creates files in a directory, one after the other, that only their owner can read.
type fileWriter struct {
	fsys  vfs.FS
	dir   string
	files []file // the last is the open one
	open  vfs.File
	sum   hash.Hash
}

// write appends to the named file. A new name completes the previous file.
func (w *fileWriter) write(name string, data []byte) (err error) {
	if w.open == nil || name != w.files[len(w.files)-1].Name {
		if err := w.finish(); err != nil {
			return err
		}
		w.open, err = disk.Create(w.fsys, filepath.Join(w.dir, name))
		if err != nil {
			return err
		}
		w.files, w.sum = append(w.files, file{Name: name}), sha256.New()
	}
	last := &w.files[len(w.files)-1]
	_, err = w.open.WriteAt(data, last.Bytes)
	last.Bytes += int64(len(data))
	w.sum.Write(data)
	return err
}

func (w *fileWriter) finish() error {
	f := w.open
	if f == nil {
		return nil
	}
	w.open, w.files[len(w.files)-1].SHA256 = nil, hex.EncodeToString(w.sum.Sum(nil))
	return errors.Join(f.Sync(), f.Close())
}

// close makes the files and their names durable.
func (w *fileWriter) close() error { return errors.Join(w.finish(), w.fsys.SyncDir(w.dir)) }

// read passes the file in dir to use, in pieces, and then verifies its size and checksum.
func (f file) read(ctx context.Context, fsys vfs.FS, dir string, use func([]byte) error) error {
	if !validName(f.Name) {
		return fmt.Errorf("%w: %q is not the name of a shard's file", ErrDamaged, f.Name)
	}
	name := filepath.Join(dir, f.Name)
	switch info, err := fsys.Stat(name); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s is missing", ErrDamaged, name)
	case err != nil:
		return err
	case info.Size != f.Bytes:
		return fmt.Errorf("%w: %s has %d bytes, want %d", ErrDamaged, name, info.Size, f.Bytes)
	}
	opened, err := fsys.OpenRead(name)
	if err != nil {
		return err
	}
	defer opened.Close() //nolint:errcheck // only read
	r := disk.Reader(opened)
	sum, buf := sha256.New(), make([]byte, min(f.Bytes, 1<<20))
	for left := f.Bytes; left > 0; left -= int64(len(buf)) {
		buf = buf[:min(left, int64(len(buf)))]
		if _, err := io.ReadFull(r, buf); err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		sum.Write(buf)
		if err := errors.Join(use(buf), ctx.Err()); err != nil {
			return err
		}
	}
	if hex.EncodeToString(sum.Sum(nil)) != f.SHA256 {
		return fmt.Errorf("%w: %s does not match its checksum", ErrDamaged, name)
	}
	return nil
}
