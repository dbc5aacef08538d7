// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"margay.dev/storage/vfs"
)

const stagingName = "restore" + vfs.TempSuffix

// CheckEmpty returns [ErrExist] unless dir is missing or has no data.
func CheckEmpty(fsys vfs.FS, dir string) error {
	err := checkNew(fsys, dir)
	if errors.Is(err, ErrIncomplete) {
		return fmt.Errorf("%s is not empty: %w", dir, ErrExist)
	}
	return err
}

// InstallDir creates a data directory with the contents that fill writes and flushes. dir must be
// missing or empty, and may be a mount point. If fill fails, its files are removed. The identity
// file appears last, so [OpenDir] refuses the result of an interrupted call.
func InstallDir(fsys vfs.FS, dir string, id Identity, fill func(*Dir) error) (err error) {
	dir = path.Clean(dir)
	if err := CheckEmpty(fsys, dir); err != nil {
		return err
	}
	if err := makeRoot(fsys, dir); err != nil {
		return err
	}
	lock, err := fsys.Lock(path.Join(dir, lockName))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := CheckEmpty(fsys, dir); err != nil {
		return err
	}
	staged, err := OpenDir(fsys, path.Join(dir, stagingName), id)
	if err != nil {
		return err
	}
	if err = errors.Join(fill(staged), staged.Close()); err == nil {
		err = moveEntries(fsys, staged.path, dir)
	}
	return errors.Join(err, staged.removeTree(staged.path))
}

func moveEntries(fsys vfs.FS, from, to string) error {
	names, err := fsys.List(from)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(n string) bool { return n == lockName || n == identityName })
	for _, name := range append(names, identityName) {
		if err := fsys.Rename(path.Join(from, name), path.Join(to, name)); err != nil {
			return err
		}
		if err := errors.Join(fsys.SyncDir(to), fsys.SyncDir(from)); err != nil {
			return err
		}
	}
	return nil
}
