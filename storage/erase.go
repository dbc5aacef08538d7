// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// This file finds the files that may hold a log's deleted records, outside its open copies.

// HasShardFiles reports whether the directory has any file of a shard, even one whose removal has begun.
func (d *Dir) HasShardFiles(id batch.LogID, shard uint32) (bool, error) {
	dir := d.ShardDir(id, shard)
	for _, name := range []string{dir, dir + vfs.TempSuffix} { // in the order in which a removal renames them
		names, err := d.fs.List(name)
		if err != nil && !errors.Is(err, ErrNotExist) {
			return false, fmt.Errorf("list %s: %w", name, err)
		}
		if len(names) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// HasLost reports whether records of a log may be in the lost/ of the directory, or of one of the log's shards.
func (d *Dir) HasLost(id batch.LogID, shards []uint32) (bool, error) {
	names, err := d.fs.List(path.Join(d.path, LostName))
	if err != nil && !errors.Is(err, ErrNotExist) {
		return false, fmt.Errorf("list %s: %w", LostName, err)
	}
	mayHold := func(name string) bool {
		return strings.Contains(name, id.String()) || strings.Contains(name, JournalName) // a journal has all logs
	}
	if slices.ContainsFunc(names, mayHold) {
		return true, nil
	}
	for _, shard := range shards {
		names, err := d.fs.List(path.Join(d.ShardDir(id, shard), LostName))
		if err != nil && !errors.Is(err, ErrNotExist) {
			return false, fmt.Errorf("list %s of shard %d: %w", LostName, shard, err)
		}
		if len(names) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// Dropped reports whether the segments that begin before a sequence are durably deleted. The log's state does not
// show that, because [Disk.DropBefore] moves the start before it deletes a file.
func (l *Disk) Dropped(start uint64) bool {
	if !l.dropping.TryLock() {
		return false
	}
	defer l.dropping.Unlock()
	return !l.unflushedDrop && l.State().StartSequence >= start
}
