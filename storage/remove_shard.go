// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// SetAside moves the local copy of a closed shard to lost/LOG-SHARD-GENERATION in the data
// directory, where it stays until an operator deletes it. Otherwise it acts like [Dir.RemoveShard].
func (d *Dir) SetAside(id batch.LogID, shard uint32, generation uint64) error {
	lost := path.Join(d.path, "lost")
	to := path.Join(lost, fmt.Sprintf("%s-%d-%d", id, shard, generation))
	for _, err := d.fs.Stat(to); err == nil; _, err = d.fs.Stat(to) {
		to += "+"
	}
	err := vfs.MakeDir(d.fs, d.path, lost)
	if err == nil {
		err = d.fs.Rename(d.ShardDir(id, shard), to)
	}
	if err == nil || errors.Is(err, vfs.ErrNotExist) {
		err = d.fs.SyncDir(lost)
	}
	if err != nil {
		return fmt.Errorf("set aside shard %d of log %s: %w", shard, id, err)
	}
	return d.RemoveShard(id, shard)
}

// RemoveShard deletes the local copy of a closed shard so that it can be copied again from its
// leader. After a crash the shard is either intact or absent, and is never reported as missing.
func (d *Dir) RemoveShard(id batch.LogID, shard uint32) error {
	made, dir := d.madeFile(id, shard), d.ShardDir(id, shard)
	trash := dir + vfs.TempSuffix
	for _, step := range []func() error{
		func() error { return d.fs.Remove(made) },
		func() error { return d.fs.SyncDir(path.Dir(made)) },
		func() error { return d.removeTree(trash) }, // left by an interrupted call
		func() error { return d.fs.Rename(dir, trash) },
		func() error { return d.fs.SyncDir(path.Dir(dir)) },
		func() error { return d.removeTree(trash) },
	} {
		if err := step(); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return fmt.Errorf("remove shard %d of log %s: %w", shard, id, err)
		}
	}
	return nil
}
