// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"errors"
	"os"

	"margay.dev/storage/vfs"
)

// OS returns the real file system: [vfs.OS], with hard links and with the modes that this package's
// functions promise.
func OS() vfs.FS { return system{vfs.OS()} }

type system struct{ vfs.FS }

func (system) Link(oldName, newName string) error { return os.Link(oldName, newName) }

// isSystem reports whether fsys has owners, modes and symbolic links.
func isSystem(fsys vfs.FS) bool {
	_, ok := fsys.(system)
	return ok
}

// Create is [vfs.FS.Create] for a file that only its owner can read.
func Create(fsys vfs.FS, name string) (vfs.File, error) {
	if !isSystem(fsys) {
		return fsys.Create(name)
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return fsys.OpenFile(name)
}

// MkdirAll is [vfs.FS.MkdirAll] for directories that only their owner can enter.
func MkdirAll(fsys vfs.FS, dir string) error {
	if !isSystem(fsys) {
		return fsys.MkdirAll(dir)
	}
	return os.MkdirAll(dir, 0o700)
}

// Mkdir is like [MkdirAll], but fails if dir exists. On [OS], only one of two concurrent calls succeeds.
func Mkdir(fsys vfs.FS, dir string) error {
	if isSystem(fsys) {
		return os.Mkdir(dir, 0o700)
	}
	if Exists(fsys, dir) {
		return &os.PathError{Op: "mkdir", Path: dir, Err: vfs.ErrExist}
	}
	return fsys.MkdirAll(dir)
}

// MakePublic lets every user read a file.
func MakePublic(fsys vfs.FS, name string) error {
	if !isSystem(fsys) {
		return nil
	}
	return os.Chmod(name, 0o644)
}

// RemoveAll removes a file, or a directory with its contents. The name may be missing. It flushes nothing,
// and follows no symbolic link.
func RemoveAll(fsys vfs.FS, name string) error {
	if isSystem(fsys) {
		return os.RemoveAll(name)
	}
	err := removeTree(fsys, name)
	if errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	return err
}
