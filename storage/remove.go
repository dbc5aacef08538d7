// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// RemoveLog deletes all shards of a log. The caller must have closed them, and the catalog must
// have confirmed the deletion; a log that is merely unknown must be kept. A missing log is not an
// error. If a crash interrupts the removal, the next call completes it.
func (d *Dir) RemoveLog(id batch.LogID) error {
	if err := d.journal.voidLog(id); err != nil {
		return fmt.Errorf("remove log %s: %w", id, err)
	}
	// Remove the markers last. After a crash in between, the next call removes them.
	for _, name := range []string{shardsName, madeName} {
		parent := path.Join(d.path, name)
		err := d.removeTree(path.Join(parent, id.String()))
		if errors.Is(err, vfs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = d.fs.SyncDir(parent)
		}
		if err != nil {
			return fmt.Errorf("remove log %s: %w", id, err)
		}
	}
	return nil
}

func (d *Dir) removeTree(dir string) error {
	names, err := d.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		p := path.Join(dir, name)
		info, err := d.fs.Stat(p)
		if err != nil {
			return err
		}
		if info.Dir {
			err = d.removeTree(p)
		} else {
			err = d.fs.Remove(p)
		}
		if err != nil {
			return err
		}
	}
	return d.fs.Remove(dir)
}
