// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Names in a data directory.
const (
	lockName     = "LOCK"
	identityName = "identity.json"
	shardsName   = "shards"
)

// Dir is an open data directory. It is locked against other processes and records the node and
// cluster that own it.
type Dir struct {
	fs    vfs.FS
	path  string
	lock  io.Closer
	stamp stamp // the directory's stamp as of this start
	saved *savedStamp
	lost  *lostDir

	journal *Journal
}

// OpenDir locks the data directory at dir, initializes it if it is new or empty, and durably
// increments its start count. After an unclean stop, it replays the [Journal].
//
// It fails without writing anything if the directory is locked by another process
// ([vfs.ErrLocked]), belongs to another node or cluster ([ErrForeign]), was written by a newer
// release ([ErrNewerFormat]), or has data but no identity file ([ErrIncomplete]). A node that used
// such a directory could claim records that it does not have.
func OpenDir(fsys vfs.FS, dir string, id Identity) (*Dir, error) {
	d, err := openDir(fsys, path.Clean(dir), id)
	if err != nil {
		return nil, fmt.Errorf("open data directory %s: %w", dir, err)
	}
	return d, nil
}

func openDir(fsys vfs.FS, dir string, id Identity) (*Dir, error) {
	if err := id.Validate(); err != nil {
		return nil, err
	}
	// Check before locking, because locking writes to the directory.
	if _, err := readStamp(fsys, dir, id); err != nil {
		return nil, err
	}
	if err := makeRoot(fsys, dir); err != nil {
		return nil, err
	}
	lock, err := fsys.Lock(path.Join(dir, lockName))
	if err != nil {
		return nil, err
	}
	d := &Dir{fs: fsys, path: dir, lock: lock, lost: &lostDir{pendingAdded: make(chan struct{}, 1)}}
	if err := d.start(id); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

// start rereads the identity file under the lock and increments the start count.
func (d *Dir) start(id Identity) error {
	s, err := readStamp(d.fs, d.path, id)
	if err != nil {
		return err
	}
	if s == nil {
		if s, err = newStamp(id); err != nil {
			return err
		}
	}
	s.Starts++
	if err := s.write(d.fs, d.path); err != nil {
		return err
	}
	d.stamp, d.saved = *s, newSavedStamp(*s, id.Random)
	d.journal = newJournal(d)
	d.journal.lastRun = s.Starts - 1
	if err := d.flushNames(); err != nil {
		return err
	}
	if err := d.journal.replay(); err != nil {
		return fmt.Errorf("replay the journal: %w", err)
	}
	return nil
}

// makeRoot creates dir and flushes its directory entry. The entry of an existing directory may be
// unflushed too, so it is flushed if the parent's permissions allow.
func makeRoot(fsys vfs.FS, dir string) error {
	base := dir
	for {
		if _, err := fsys.Stat(base); err == nil || base == path.Dir(base) {
			break
		} else if !errors.Is(err, vfs.ErrNotExist) {
			return err
		}
		base = path.Dir(base)
	}
	if base != dir {
		return vfs.MakeDir(fsys, base, dir)
	}
	if err := fsys.SyncDir(path.Dir(dir)); err != nil && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// flushNames flushes the entries of shard directories, in case a process was killed after creating
// one. Each shard flushes its own files.
func (d *Dir) flushNames() error {
	shards := path.Join(d.path, shardsName)
	if err := vfs.MakeDir(d.fs, d.path, shards); err != nil {
		return err
	}
	logs, err := d.fs.List(shards)
	if err != nil {
		return err
	}
	if err := d.fs.SyncDir(shards); err != nil {
		return err
	}
	for _, name := range logs {
		info, err := d.fs.Stat(path.Join(shards, name))
		if err != nil {
			return err
		}
		if !info.Dir {
			continue
		}
		if err := d.fs.SyncDir(path.Join(shards, name)); err != nil {
			return err
		}
	}
	return nil
}

// Close removes the journal and unlocks the directory. The caller must close its logs first.
func (d *Dir) Close() error {
	d.journal.close()
	if err := d.lock.Close(); err != nil {
		return fmt.Errorf("close data directory %s: %w", d.path, err)
	}
	return nil
}

// FS returns the directory's file system.
func (d *Dir) FS() vfs.FS { return d.fs }

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

// Node returns the node the directory belongs to.
func (d *Dir) Node() string { return d.stamp.Node }

// Cluster returns the cluster the directory belongs to.
func (d *Dir) Cluster() string { return d.stamp.Cluster }

// Disk returns the random id assigned when the directory was created. It changes if the directory
// is wiped and created again.
func (d *Dir) Disk() string { return d.stamp.Disk }

// Starts returns how many times the directory has been opened, including this time. Together with
// [Dir.Disk], it identifies one run of one process.
func (d *Dir) Starts() uint64 { return d.stamp.Starts }

// ShardDir returns the path of a shard's directory, which need not exist.
func (d *Dir) ShardDir(id batch.LogID, shard uint32) string {
	return path.Join(d.path, shardsName, id.String(), strconv.FormatUint(uint64(shard), 10))
}

// ShardRef names a shard of a log.
type ShardRef struct {
	Log   batch.LogID
	Shard uint32
}

// List returns every shard in the directory, ordered by log and shard, including those that the
// cluster does not know. It ignores other files.
func (d *Dir) List() ([]ShardRef, error) {
	refs, err := d.list()
	if err != nil {
		return nil, fmt.Errorf("list data directory %s: %w", d.path, err)
	}
	return refs, nil
}

func (d *Dir) list() ([]ShardRef, error) {
	shards := path.Join(d.path, shardsName)
	logs, err := d.fs.List(shards)
	if err != nil {
		return nil, err
	}
	var refs []ShardRef
	for _, logName := range logs {
		id, err := batch.ParseLogID(logName)
		if err != nil || id.String() != logName {
			continue
		}
		names, err := d.fs.List(path.Join(shards, logName))
		if err != nil {
			return nil, err
		}
		first := len(refs)
		for _, name := range names {
			n, err := strconv.ParseUint(name, 10, 32)
			if err != nil || strconv.FormatUint(n, 10) != name {
				continue
			}
			refs = append(refs, ShardRef{Log: id, Shard: uint32(n)})
		}
		slices.SortFunc(refs[first:], func(a, b ShardRef) int { return int(int64(a.Shard) - int64(b.Shard)) })
	}
	return refs, nil
}
