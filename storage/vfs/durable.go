// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"errors"
	"fmt"
	"io"
	"path"
)

// MakeDir creates dir and any missing parents below root, and makes their entries durable. It
// flushes existing levels too, because another goroutine or a killed process may have created one
// without flushing it. Losing that entry would lose the acknowledged data under it.
func MakeDir(fsys FS, root, dir string) error {
	root, dir = path.Clean(root), path.Clean(dir)
	if !below(root, dir) {
		return fmt.Errorf("create directory %s: it is not inside %s", dir, root)
	}
	if err := fsys.MkdirAll(dir); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	for d := dir; d != root; {
		d = path.Dir(d)
		if err := fsys.SyncDir(d); err != nil {
			return fmt.Errorf("create directory %s: flush %s: %w", dir, d, err)
		}
	}
	return nil
}

func below(root, dir string) bool {
	for d := dir; d != path.Dir(d); {
		d = path.Dir(d)
		if d == root {
			return true
		}
	}
	return false
}

// TempSuffix ends the name of a file that WriteFile has not finished. A reader ignores such files; they may be removed.
const TempSuffix = ".tmp"

// WriteFile atomically replaces the contents of name with data. The change is durable when it
// returns.
func WriteFile(fsys FS, name string, data []byte) error {
	temp := name + TempSuffix
	if err := fsys.Remove(temp); err != nil && !errors.Is(err, ErrNotExist) {
		return fmt.Errorf("write %s: %w", name, err)
	}
	f, err := fsys.Create(temp)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		err = f.Sync() // before the rename, or the new name could survive without its bytes
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = fsys.Remove(temp) // a leftover is harmless; the first error is the one that matters
		return fmt.Errorf("write %s: %w", name, err)
	}
	if err := fsys.Rename(temp, name); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if err := fsys.SyncDir(path.Dir(name)); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// ReadFile returns the bytes of name. It refuses a file larger than limit before it allocates anything.
func ReadFile(fsys FS, name string, limit int64) ([]byte, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	defer func() { _ = f.Close() }() // nothing was written through it
	size, err := f.Size()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if size > limit {
		return nil, fmt.Errorf("read %s: file size of %d bytes exceeds the limit of %d", name, size, limit)
	}
	data := make([]byte, size)
	if n, err := f.ReadAt(data, 0); n < len(data) || (err != nil && !errors.Is(err, io.EOF)) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}
