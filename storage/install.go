// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"cmp"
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

// AdoptDir makes dir a data directory of a format version, around the flushed shards that it already
// has. The caller holds its lock. The identity file appears last, so an interrupted call can be repeated.
// If that file exists, AdoptDir returns [ErrExist].
func AdoptDir(fsys vfs.FS, dir string, id Identity, format int, shards []ShardRef) error {
	if _, err := fsys.Stat(path.Join(dir, identityName)); !errors.Is(err, ErrNotExist) {
		return cmp.Or(err, fmt.Errorf("%s is a data directory: %w", dir, ErrExist))
	}
	s, err := newStamp(id)
	if err := errors.Join(err, id.Validate()); err != nil {
		return err
	}
	d := &Dir{fs: fsys, path: path.Clean(dir), saved: newSavedStamp(*s, id.Random)}
	if err := d.setAllMade(shards); err != nil {
		return err
	}
	if format > d.Format() {
		return d.RaiseFormat(format) // the file must never exist with a lower version
	}
	return s.write(fsys, d.path)
}

// setAllMade is [Dir.SetMade] with one flush for each log.
func (d *Dir) setAllMade(shards []ShardRef) error {
	var changed []string
	for _, ref := range shards {
		marker := d.Marker(ref.Log, ref.Shard)
		if err := errors.Join(d.fs.MkdirAll(path.Dir(marker)), d.touch(marker)); err != nil {
			return err
		}
		changed = append(changed, path.Dir(marker), path.Join(d.path, madeName), d.path)
	}
	slices.Sort(changed)
	for _, dir := range slices.Compact(changed) {
		if err := d.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
