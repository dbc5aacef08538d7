// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// LostName is the directory that keeps data which left a log but may have been acknowledged. In a
// data directory, each entry is a whole copy of a shard or a truncated tail. Only an operator
// deletes entries, except those with [PendingSuffix].
const LostName = "lost"

// TailSuffix ends the name of an entry in [LostName] that is a tail. Its first segment file need not
// begin with a checkpoint.
const TailSuffix = ".tail"

// DefaultLostLimit is the default for [Dir.LimitLost].
const DefaultLostLimit = 1 << 30

// minLostCharge is the least that an entry counts towards the limit, which so bounds their number.
const minLostCharge = 64 << 10

// ErrLostFull means that data was left in place because lost/ has reached its limit.
var ErrLostFull = errors.New("lost/ has reached storage.lost_limit: inspect its entries with `margay log dump`, then remove them")

// LostUsage describes the entries of a data directory's [LostName].
type LostUsage struct {
	Entries int
	Bytes   int64
	// Copies and Tails are what the two kinds of entries count towards Limit. They are limited
	// separately, so that a large copy does not block failovers.
	Copies, Tails, Limit int64
	// Pending is the size of the entries with [PendingSuffix], which Limit does not apply to.
	Pending int64
}

// lostDir is the state of a data directory's lost/.
type lostDir struct {
	adding sync.Mutex // one new entry at a time, so that the limit holds

	mu    sync.Mutex
	limit int64
	sizes map[string]int64 // by entry; only a pending one changes, and is measured again

	pendingAdded chan struct{}
	pruning      sync.Mutex
	pending      map[string]*pendingCopy // by entry; under pruning
}

// LimitLost sets the size from which no more copies, or no more tails, are added to lost/. The entry
// that crosses the limit is still added. Zero means [DefaultLostLimit].
func (d *Dir) LimitLost(bytes int64) {
	d.lost.mu.Lock()
	defer d.lost.mu.Unlock()
	d.lost.limit = bytes
}

// Lost measures lost/.
func (d *Dir) Lost() (LostUsage, error) {
	d.lost.mu.Lock()
	known, u := d.lost.sizes, LostUsage{Limit: d.lost.limit}
	d.lost.mu.Unlock()
	if u.Limit <= 0 {
		u.Limit = DefaultLostLimit
	}
	names, err := d.fs.List(path.Join(d.path, LostName))
	if err != nil && !errors.Is(err, ErrNotExist) {
		return u, fmt.Errorf("list %s: %w", LostName, err)
	}
	sizes := make(map[string]int64, len(names))
	for _, name := range names {
		if strings.HasSuffix(name, vfs.TempSuffix) {
			continue
		}
		size, ok := known[name]
		if !ok || isPending(name) {
			if size, err = d.treeSize(path.Join(d.path, LostName, name)); err != nil {
				return u, fmt.Errorf("measure %s: %w", LostName, err)
			}
		}
		sizes[name] = size
		u.Entries, u.Bytes = u.Entries+1, u.Bytes+size
		switch {
		case strings.HasSuffix(name, TailSuffix):
			u.Tails += max(size, minLostCharge)
		case isPending(name):
			u.Pending += size
		default:
			u.Copies += max(size, minLostCharge)
		}
	}
	d.lost.mu.Lock()
	defer d.lost.mu.Unlock()
	d.lost.sizes = sizes
	return u, nil
}

// treeSize returns the total size of the files at or below name. It skips those that disappear.
func (d *Dir) treeSize(name string) (int64, error) {
	info, err := d.fs.Stat(name)
	var names []string
	if err == nil && info.Dir {
		info.Size = 0
		names, err = d.fs.List(name)
	}
	if errors.Is(err, ErrNotExist) {
		return 0, nil
	}
	for i := 0; err == nil && i < len(names); i++ {
		var size int64
		size, err = d.treeSize(path.Join(name, names[i]))
		info.Size += size
	}
	return info.Size, err
}

// addLost renames the directory that prepare returns to a new entry of lost/, and returns its path.
func (d *Dir) addLost(name, suffix string, prepare func() (string, error)) (string, error) {
	d.lost.adding.Lock()
	defer d.lost.adding.Unlock()
	u, err := d.Lost()
	if err != nil {
		return "", err
	}
	if (suffix == TailSuffix && u.Tails >= u.Limit) || (suffix == "" && u.Copies >= u.Limit) {
		return "", ErrLostFull
	}
	lost := path.Join(d.path, LostName)
	if err := vfs.MakeDir(d.fs, d.path, lost); err != nil {
		return "", err
	}
	to := path.Join(lost, name)
	for _, err := d.fs.Stat(to + suffix); err == nil; _, err = d.fs.Stat(to + suffix) {
		to += "+"
	}
	from, err := prepare()
	if err == nil {
		err = d.fs.Rename(from, to+suffix)
	}
	if err != nil {
		return "", err
	}
	return to + suffix, d.fs.SyncDir(lost)
}

// SetAside moves the local copy of a closed shard to lost/LOG-SHARD-GENERATION in the data
// directory, where it stays until an operator deletes it. Otherwise it acts like [Dir.RemoveShard].
// At the limit, it returns [ErrLostFull] and changes nothing.
func (d *Dir) SetAside(id batch.LogID, shard uint32, generation uint64) error {
	return d.setAside(id, shard, generation, "")
}

func (d *Dir) setAside(id batch.LogID, shard uint32, generation uint64, suffix string) error {
	if err := d.journal.release(journal.Key{Log: id, Shard: shard}); err != nil {
		return fmt.Errorf("set aside shard %d of log %s: %w", shard, id, err)
	}
	dir := d.ShardDir(id, shard)
	_, err := d.fs.Stat(dir)
	if err == nil {
		_, err = d.addLost(fmt.Sprintf("%s-%d-%d", id, shard, generation), suffix, func() (string, error) { return dir, nil })
	} else if errors.Is(err, ErrNotExist) { // an interrupted call may have moved it
		err = d.fs.SyncDir(path.Join(d.path, LostName))
	}
	if err != nil && !errors.Is(err, ErrNotExist) {
		return fmt.Errorf("set aside shard %d of log %s: %w", shard, id, err)
	}
	return d.RemoveShard(id, shard)
}

// KeepTail durably copies the batches of an open log from a sequence onwards to lost/, so that the
// caller may truncate them. It returns the entry's path. At the limit, it returns [ErrLostFull].
func (d *Dir) KeepTail(l *Disk, from uint64) (string, error) {
	end := l.State()
	// Generation and length identify the batches, so a repeated call finds its entry.
	name := fmt.Sprintf("%s-%d-%d-%d-%d", l.o.ID, l.o.Shard, end.Generation, from, end.Length)
	lost := path.Join(d.path, LostName)
	kept := path.Join(lost, name+TailSuffix)
	_, err := d.fs.Stat(kept)
	if err == nil {
		err = d.fs.SyncDir(lost)
	} else {
		kept, err = d.addLost(name, TailSuffix, func() (string, error) {
			temp := path.Join(lost, "new"+vfs.TempSuffix)
			if err := d.removeTree(temp); err != nil && !errors.Is(err, ErrNotExist) {
				return "", err
			}
			if err := l.copyTail(from, temp); err != nil {
				return "", errors.Join(err, d.removeTree(temp))
			}
			return temp, nil
		})
	}
	if err != nil {
		return "", fmt.Errorf("keep the tail of shard %d of log %s: %w", l.o.Shard, l.o.ID, err)
	}
	return kept, nil
}

// copyTail writes the batches from a sequence onwards to segment files in a new directory.
func (l *Disk) copyTail(from uint64, dir string) error {
	if err := l.o.FS.MkdirAll(dir); err != nil {
		return err
	}
	for _, s := range l.Segments() {
		base := max(from, s.BaseSequence)
		if base >= s.NextSequence {
			continue
		}
		f, err := l.o.FS.Create(path.Join(dir, segment.Name(base)))
		if err != nil {
			return err
		}
		pos, err := writeAt(f, l.header(base).Append(nil), 0)
		if err == nil {
			err = Walk(l, base, s.NextSequence, func(_ uint64, run []byte) (err error) {
				pos, err = writeAt(f, run, pos)
				return err
			})
		}
		if err == nil {
			err = f.Sync()
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return l.o.FS.SyncDir(dir)
}
