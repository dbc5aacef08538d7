// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"

	"margay.dev/storage/internal/journal"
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

// RemoveShard deletes the local copy of a closed shard so that it can be copied again from its
// leader. After a crash the shard is either intact or absent, and is never reported as missing.
func (d *Dir) RemoveShard(id batch.LogID, shard uint32) error {
	made, dir := d.Marker(id, shard), d.ShardDir(id, shard)
	trash := dir + vfs.TempSuffix
	key := journal.Key{Log: id, Shard: shard}
	_ = d.journal.restore(key) // a segment that cannot be written must still be removable
	if err := d.journal.void(key); err != nil {
		return fmt.Errorf("remove shard %d of log %s: %w", shard, id, err)
	}
	for _, step := range []func() error{
		func() error { return d.fs.Remove(made) },
		func() error { return d.fs.SyncDir(path.Dir(made)) },
		func() error { return d.removeTree(trash) }, // left by an interrupted call
		func() error { return d.fs.Rename(dir, trash) },
		func() error { return d.fs.SyncDir(path.Dir(dir)) },
		func() error { return d.fs.Remove(made + skipNoteSuffix) }, // only now, because the segments need it
		func() error { return d.removeTree(trash) },
	} {
		if err := step(); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return fmt.Errorf("remove shard %d of log %s: %w", shard, id, err)
		}
	}
	return nil
}
