// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"io"
	"sync/atomic"

	"margay.dev/storage/vfs"
)

const (
	// firstFormat is the format version of a new directory: the lowest that this release runs.
	firstFormat = 9
	// newestFormat is the highest version that this release reads.
	newestFormat = 10
)

// features are the optional parts of the identity file.
type features struct {
	// Journal is the id of a journal that may have entries.
	Journal uint64 `json:"journal,omitempty"`
	// JournalLost means that a shard may be marked as damaged because a journal was lost.
	JournalLost bool `json:"journal_lost,omitempty"`
	storedFeatures
}

// savedStamp is the identity file as the next start will read it.
type savedStamp struct {
	mu      ioLock // held while the file is written
	stamp   stamp
	unknown bool      // a write failed, so the file may hold another version
	random  io.Reader // see [Identity.Random]
	// format is stamp.FormatVersion, for readers that must not wait for a slow disk.
	format atomic.Int64
}

func newSavedStamp(s stamp, random io.Reader) *savedStamp {
	saved := &savedStamp{mu: newIOLock(), stamp: s, random: random}
	saved.format.Store(int64(s.FormatVersion))
	return saved
}

func (d *Dir) features() features {
	d.saved.mu.Lock()
	defer d.saved.mu.Unlock()
	return d.saved.stamp.features
}

// changeStamp durably changes the identity file. It writes nothing if the file is up to date.
func (d *Dir) changeStamp(change func(*stamp)) error {
	d.saved.mu.Lock()
	defer d.saved.mu.Unlock()
	s := d.saved.stamp
	change(&s)
	if s == d.saved.stamp && !d.saved.unknown {
		return nil
	}
	err := s.write(d.fs, d.path)
	if d.saved.unknown = err != nil; err != nil {
		return fmt.Errorf("update %s: %w", identityName, err)
	}
	d.saved.stamp = s
	d.saved.format.Store(int64(s.FormatVersion))
	return nil
}

// Format returns the highest format version of its cluster that the directory has durably recorded. It
// is safe for concurrent use, and does not block.
func (d *Dir) Format() int { return int(d.saved.format.Load()) }

// ReadFormat returns the [Dir.Format] of a directory, without opening or changing it.
func ReadFormat(fsys vfs.FS, dir string) (int, error) {
	s, err := loadStamp(fsys, dir)
	if err != nil {
		return 0, fmt.Errorf("read the format version of %s: %w", dir, err)
	}
	return s.FormatVersion, nil
}

// RaiseFormat durably and permanently records a format version of the cluster, unless a higher one is
// recorded. Releases that do not support it then refuse the directory. It is safe for concurrent use.
func (d *Dir) RaiseFormat(version int) error {
	if version <= d.Format() {
		return nil
	}
	if version > newestFormat {
		return fmt.Errorf("record format version %d: this release supports up to %d", version, newestFormat)
	}
	return d.changeStamp(func(s *stamp) { s.FormatVersion = max(s.FormatVersion, version) })
}

// RenewDisk durably gives the directory a new disk id from the next start onwards. [Dir.Disk] does
// not change in this run. It is safe for concurrent use if [Identity.Random] is.
func (d *Dir) RenewDisk() error {
	disk, err := newDiskID(d.saved.random)
	if err != nil {
		return err
	}
	return d.changeStamp(func(s *stamp) { s.Disk = disk })
}
