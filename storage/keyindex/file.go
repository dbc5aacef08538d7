// SPDX-License-Identifier: Apache-2.0

package keyindex

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"slices"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// FileName is the name of the snapshot in the directory of its shard.
const FileName = "keys.snap"

const tempName = FileName + vfs.TempSuffix

// DroppedError reports that an unusable snapshot was removed. The index must be rebuilt from the
// log.
type DroppedError struct {
	File string
	Err  error // one of the sentinels of this package
}

func (e *DroppedError) Error() string {
	return fmt.Sprintf("removed %s; rebuilding it from the log: %v", e.File, e.Err)
}

func (e *DroppedError) Unwrap() error { return e.Err }

// Save writes the snapshot to the shard's directory and closes it. The file is replaced atomically
// and is durable when Save returns. A failed Save removes its temporary file, so retries do not
// fill the disk.
func Save(fsys vfs.FS, dir string, m Meta, s *Snapshot) error {
	defer s.Close()
	name, temp := path.Join(dir, FileName), path.Join(dir, tempName)
	err := removeIfThere(fsys, temp)
	if err == nil {
		err = write(fsys, temp, m, s)
	}
	if err == nil {
		err = fsys.Rename(temp, name)
	}
	if err != nil {
		_ = removeIfThere(fsys, temp) // the first error is the one that matters, and Load and Save try again
		return fmt.Errorf("save key index %s: %w", name, err)
	}
	if err := fsys.SyncDir(dir); err != nil {
		return fmt.Errorf("save key index %s: %w", name, err)
	}
	return nil
}

func write(fsys vfs.FS, name string, m Meta, s *Snapshot) error {
	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	err = s.Encode(&fileWriter{f: f}, m)
	if err == nil {
		err = f.Sync() // before the rename, or the name could survive without the bytes
	}
	return errors.Join(err, f.Close())
}

// Load reads the snapshot of a shard. If there is none, it returns [vfs.ErrNotExist]. If the
// snapshot is damaged, or belongs to a newer release or another log, Load removes it and returns a
// [*DroppedError]. After an I/O error the file is kept.
//
// The caller must check that the log contains the batch that [Meta] names, and call [Drop] if not.
func Load(fsys vfs.FS, dir string, log batch.LogID, shard uint32) (*Index, Meta, error) {
	name := path.Join(dir, FileName)
	if err := removeIfThere(fsys, path.Join(dir, tempName)); err != nil {
		return nil, Meta{}, fmt.Errorf("load key index %s: %w", name, err)
	}
	x, m, err := read(fsys, name)
	if err == nil && (m.Log != log || m.Shard != shard) {
		err = fmt.Errorf("the file is for shard %d of log %s: %w", m.Shard, m.Log, ErrForeign)
	}
	switch {
	case err == nil:
		return x, m, nil
	case !useless(err):
		return nil, Meta{}, fmt.Errorf("load key index %s: %w", name, err)
	}
	if removed := Drop(fsys, dir); removed != nil {
		return nil, Meta{}, errors.Join(fmt.Errorf("load key index %s: %w", name, err), removed)
	}
	return nil, Meta{}, &DroppedError{File: name, Err: err}
}

// Drop removes a shard's snapshot, if any. The removal is not flushed: a snapshot that reappears is
// validated again.
func Drop(fsys vfs.FS, dir string) error {
	if err := removeIfThere(fsys, path.Join(dir, FileName)); err != nil {
		return fmt.Errorf("drop key index in %s: %w", dir, err)
	}
	return nil
}

func read(fsys vfs.FS, name string) (*Index, Meta, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, Meta{}, err
	}
	defer func() { _ = f.Close() }() // nothing was written through it
	size, err := f.Size()
	if err != nil {
		return nil, Meta{}, err
	}
	return Read(bufio.NewReaderSize(io.NewSectionReader(f, 0, size), 256<<10))
}

// useless reports whether err is caused by the file's contents rather than by an I/O error.
func useless(err error) bool {
	causes := []error{ErrShort, ErrMagic, ErrNewer, ErrChecksum, ErrContent, ErrForeign}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func removeIfThere(fsys vfs.FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return err
	}
	return nil
}

// syncEvery is the number of bytes between flushes. One large flush at the end would delay the
// log's flushes on the same disk.
const syncEvery = 1 << 20

type fileWriter struct {
	f      vfs.File
	at     int64
	synced int64
}

func (w *fileWriter) Write(p []byte) (int, error) {
	n, err := w.f.WriteAt(p, w.at)
	w.at += int64(n)
	if err == nil && w.at-w.synced >= syncEvery {
		w.synced, err = w.at, w.f.Sync()
	}
	return n, err
}

// ErrSaving means that a snapshot is being written.
var ErrSaving = errors.New("a snapshot of the keys is being written")

// DropStale durably removes a shard's snapshot if it ends before the sequence start, where the log begins. Such a
// snapshot is useless, and may be the last file that names a deleted key.
//
// If another snapshot is being written, it returns [ErrSaving] after that, because the new one may be as old.
func DropStale(fsys vfs.FS, dir string, start uint64) error {
	_, err := fsys.Stat(path.Join(dir, tempName)) // first, because a save renames it
	saving := err == nil
	m, err := readMeta(fsys, path.Join(dir, FileName))
	switch {
	case errors.Is(err, vfs.ErrNotExist):
	case err != nil && !useless(err):
		return fmt.Errorf("read key index in %s: %w", dir, err)
	case err != nil || m.Sequence < start:
		if err := Drop(fsys, dir); err != nil {
			return err
		}
		if err := fsys.SyncDir(dir); err != nil {
			return fmt.Errorf("drop key index in %s: %w", dir, err)
		}
	}
	if saving {
		return ErrSaving
	}
	return nil
}

func readMeta(fsys vfs.FS, name string) (Meta, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return Meta{}, err
	}
	defer func() { _ = f.Close() }() // nothing was written through it
	d := decoder{r: io.NewSectionReader(f, 0, math.MaxInt64), x: New()}
	return d.header()
}
