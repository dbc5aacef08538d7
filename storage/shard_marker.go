// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"
	"strconv"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// madeName is a directory with one marker file for each shard that has held flushed batches. It is
// outside the shard directories, so the marker survives if one is deleted by mistake.
const madeName = "made"

// MarkerOf returns the path of the marker for a shard's directory inside a data directory.
func MarkerOf(shardDir string) string {
	log := path.Dir(shardDir)
	return path.Join(log, "../..", madeName, path.Base(log), path.Base(shardDir))
}

// Marker returns the path of the file that [Dir.SetMade] creates. It also holds the shard's [FlushNote].
func (d *Dir) Marker(id batch.LogID, shard uint32) string {
	return path.Join(d.path, madeName, id.String(), strconv.FormatUint(uint64(shard), 10))
}

// Made reports whether the shard has ever held flushed batches here. If it has and its files are
// missing, it must not be opened as a new shard, which would reuse offsets.
func (d *Dir) Made(id batch.LogID, shard uint32) (bool, error) {
	_, err := d.fs.Stat(d.Marker(id, shard))
	if errors.Is(err, vfs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// SetMade durably records that the shard has held flushed batches. The caller must flush them
// first, or a power cut could make an empty shard appear to have lost data.
func (d *Dir) SetMade(id batch.LogID, shard uint32) error {
	name := d.Marker(id, shard)
	err := vfs.MakeDir(d.fs, d.path, path.Dir(name))
	if err == nil {
		err = d.touch(name)
	}
	if err == nil {
		err = d.fs.SyncDir(path.Dir(name))
	}
	if err != nil {
		return fmt.Errorf("mark shard %d of log %s as created: %w", shard, id, err)
	}
	return nil
}

func (d *Dir) touch(name string) error {
	f, err := d.fs.Create(name)
	if errors.Is(err, vfs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// Missing returns the error for a shard that is marked by [Dir.SetMade] but has no files.
func (d *Dir) Missing(id batch.LogID, shard uint32) *CorruptError {
	return &CorruptError{
		File: d.ShardDir(id, shard),
		Reason: fmt.Sprintf("the files of a shard that held records are gone: restore them, for a tiered stream with `margay tier recover`, "+
			"or delete the log; to accept the loss and reuse their offsets, remove %s",
			d.Marker(id, shard)),
	}
}
