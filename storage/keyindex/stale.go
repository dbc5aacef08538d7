// SPDX-License-Identifier: Apache-2.0

package keyindex

import (
	"errors"
	"fmt"
	"io"
	"math"
	"path"

	"margay.dev/storage/vfs"
)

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
