// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"io"
	"sync/atomic"

	"margay.dev/storage/vfs"
)

const (
	// featureFormat is the format version of a directory while it has any [features].
	featureFormat = 2
	// transactionsFormat replaces it once the logs may hold the entries of Kafka transactions.
	transactionsFormat = 3
	// newestFormat is the highest version that this release reads. Above transactionsFormat, a directory's
	// version is that of its cluster, and no longer follows from its features.
	newestFormat = 9
)

// features are the parts of the identity file that a release which reads only [DirFormat] would
// misuse. Such a release opens the directory again once all are unset.
type features struct {
	// Journal is the id of a journal that may have entries.
	Journal uint64 `json:"journal,omitempty"`
	// JournalLost means that a shard may be marked as damaged because a journal was lost.
	JournalLost  bool `json:"journal_lost,omitempty"`
	Elections    bool `json:"elections,omitempty"`
	Transactions bool `json:"transactions,omitempty"`
}

// savedStamp is the identity file as the next start will read it.
type savedStamp struct {
	mu      ioLock // held while the file is written
	stamp   stamp
	unknown bool      // a write failed, so the file may hold another version
	random  io.Reader // see [Identity.Random]
	// format is stamp.clusterFormat, for readers that must not wait for a slow disk.
	format atomic.Int64
}

func newSavedStamp(s stamp, random io.Reader) *savedStamp {
	saved := &savedStamp{mu: newIOLock(), stamp: s, random: random}
	saved.format.Store(int64(s.clusterFormat()))
	return saved
}

func (d *Dir) features() features {
	d.saved.mu.Lock()
	defer d.saved.mu.Unlock()
	return d.saved.stamp.features
}

// formatVersion returns the lowest version whose releases can serve the directory.
func (s *stamp) formatVersion() int {
	switch {
	case s.FormatVersion > transactionsFormat:
		return s.FormatVersion
	case s.Transactions:
		return transactionsFormat
	case s.features != (features{}):
		return featureFormat
	}
	return DirFormat
}

// clusterFormat returns the cluster's format version as the stamp records it. It differs from
// formatVersion while a journal, which ends with a clean stop, is the only feature.
func (s *stamp) clusterFormat() int {
	if s.FormatVersion == featureFormat && !s.Elections {
		return DirFormat
	}
	return s.FormatVersion
}

// changeStamp durably changes the identity file. It writes nothing if the file is up to date.
func (d *Dir) changeStamp(change func(*stamp)) error {
	d.saved.mu.Lock()
	defer d.saved.mu.Unlock()
	s := d.saved.stamp
	change(&s)
	s.FormatVersion = s.formatVersion()
	if s == d.saved.stamp && !d.saved.unknown {
		return nil
	}
	err := s.write(d.fs, d.path)
	if d.saved.unknown = err != nil; err != nil {
		return fmt.Errorf("update %s: %w", identityName, err)
	}
	d.saved.stamp = s
	d.saved.format.Store(int64(s.clusterFormat()))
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
	return s.clusterFormat(), nil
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
	return d.changeStamp(func(s *stamp) {
		// Releases without format versions derive the number from these two whenever they write the file.
		s.Elections = s.Elections || version >= featureFormat
		s.Transactions = s.Transactions || version >= transactionsFormat
		s.FormatVersion = max(s.FormatVersion, version)
	})
}

// RequireElections durably and permanently makes releases in which brokers hold no elections refuse
// the directory. It is idempotent and safe for concurrent use.
func (d *Dir) RequireElections() error {
	return d.RaiseFormat(featureFormat)
}

// RequireTransactions durably and permanently makes releases without Kafka transactions refuse the
// directory. It is idempotent and safe for concurrent use.
func (d *Dir) RequireTransactions() error {
	return d.RaiseFormat(transactionsFormat)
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
