// SPDX-License-Identifier: Apache-2.0

// Package disk has the file operations that a standby, a promotion, a backup and a restore add to
// [vfs.FS]. Programs pass [OS]. Tests pass a file system whose power they can cut.
//
// The files that this package creates are for their owner alone. A function flushes only what its
// comment says.
//
// This package is not an API: it changes freely between releases.
package disk

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"syscall"

	"margay.dev/storage/vfs"
)

// copyBytes is the size of one read or write of a copy.
const copyBytes = 1 << 20

// Linker is a file system with hard links.
type Linker interface {
	// Link gives a file a second name, which is durable after SyncDir of its parent. It fails if newName
	// exists.
	Link(oldName, newName string) error
}

// Importer is a simulated file system that can take over files of the real one.
type Importer interface {
	// Import calls write with a new directory of the operating system, and durably copies that to dir.
	Import(dir string, write func(osDir string) error) error
}

// WriteWithOS has code that cannot use a [vfs.FS] create dir, such as the catalog's database, which maps its
// file. write must flush what it creates. Unless fsys is an [Importer], write gets dir itself.
func WriteWithOS(fsys vfs.FS, dir string, write func(osDir string) error) error {
	if importer, ok := fsys.(Importer); ok {
		return importer.Import(dir, write)
	}
	return write(dir)
}

// IsFull reports whether an error of this package or of vfs means that the disk or a quota is full.
func IsFull(err error) bool {
	return vfs.IsFull(err) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Exists reports whether a name is known to exist. After any error, the result is false.
func Exists(fsys vfs.FS, name string) bool {
	_, err := fsys.Stat(name)
	return err == nil
}

// List returns the sorted names in a directory, which may be missing.
func List(fsys vfs.FS, dir string) ([]string, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, vfs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

func removeTree(fsys vfs.FS, name string) error {
	info, err := fsys.Stat(name)
	if err != nil {
		return err
	}
	if info.Dir {
		entries, err := fsys.List(name)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			if err := RemoveAll(fsys, filepath.Join(name, entry)); err != nil {
				return err
			}
		}
	}
	return fsys.Remove(name)
}

// Flush makes a file's contents, or a directory's entries, durable.
func Flush(fsys vfs.FS, name string) error {
	info, err := fsys.Stat(name)
	if err != nil {
		return err
	}
	if info.Dir {
		return fsys.SyncDir(name)
	}
	f, err := fsys.OpenFile(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// MakeRoot is like [MkdirAll], and makes dir durable in its parent, with any parents that it creates. It
// skips a parent that this user may not read.
func MakeRoot(fsys vfs.FS, dir string) error {
	parents := []string{filepath.Join(dir, "..")}
	for last := parents[0]; !Exists(fsys, last) && last != filepath.Dir(last); {
		last = filepath.Dir(last)
		parents = append(parents, last)
	}
	if err := MkdirAll(fsys, dir); err != nil {
		return err
	}
	for _, parent := range parents {
		if err := fsys.SyncDir(parent); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// RemoveDurably is like [RemoveAll], and flushes the parent, unless that is missing too. It flushes even if
// the name is missing, because a killed process may have removed it.
func RemoveDurably(fsys vfs.FS, name string) error {
	if err := RemoveAll(fsys, name); err != nil {
		return err
	}
	if err := fsys.SyncDir(filepath.Dir(name)); !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	return nil
}

// Truncate sets a file's size, and flushes it.
func Truncate(fsys vfs.FS, name string, size int64) error {
	f, err := fsys.OpenFile(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}

// Append adds data to the end of an existing file, and flushes it.
func Append(fsys vfs.FS, name string, data []byte) error {
	f, err := fsys.OpenFile(name)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		_, err = f.WriteAt(data, size)
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// Share gives a file that never changes a second name. If fsys is no [Linker], or the names are on two
// devices, it copies the file.
func Share(fsys vfs.FS, from, to string) error {
	if linker, ok := fsys.(Linker); ok {
		if err := linker.Link(from, to); err == nil || errors.Is(err, vfs.ErrExist) {
			return err
		}
	}
	return Duplicate(fsys, from, to)
}

// Duplicate is [Copy] for a whole file.
func Duplicate(fsys vfs.FS, from, to string) error {
	info, err := fsys.Stat(from)
	if err != nil {
		return err
	}
	return Copy(fsys, from, to, info.Size)
}

// Copy writes the first size bytes of a file to a new one, and flushes that. If the file is shorter, the
// error is [io.EOF].
func Copy(fsys vfs.FS, from, to string, size int64) error {
	r, err := fsys.OpenRead(from)
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // only read
	w, err := Create(fsys, to)
	if err != nil {
		return err
	}
	buf := make([]byte, min(size+1, copyBytes)) // never empty
	n, err := io.CopyBuffer(io.NewOffsetWriter(w, 0), io.NewSectionReader(r, 0, size), buf)
	if err == nil && n < size {
		err = io.EOF
	}
	return errors.Join(err, w.Sync(), w.Close())
}

// Reader reads an open file from its beginning to its end.
func Reader(f vfs.File) io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

// ReadFile returns a file's bytes. Another process may change its size meanwhile.
func ReadFile(fsys vfs.FS, name string) ([]byte, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	return io.ReadAll(Reader(f))
}

// Replace is like [Create], but first removes a file of that name.
func Replace(fsys vfs.FS, name string) (vfs.File, error) {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, err
	}
	return Create(fsys, name)
}

// WriteUnflushed replaces a file. Unlike [vfs.WriteFile], it is neither atomic nor durable.
func WriteUnflushed(fsys vfs.FS, name string, data []byte) error {
	f, err := Replace(fsys, name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	return errors.Join(err, f.Close())
}
