// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"fmt"
	"io"
)

const (
	// featureFormat is the format version of a directory while it has any [features].
	featureFormat = 2
	// transactionsFormat replaces it once the logs may hold the entries of Kafka transactions.
	transactionsFormat = 3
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
	if s.FormatVersion = DirFormat; s.features != (features{}) {
		s.FormatVersion = featureFormat
	}
	if s.Transactions {
		s.FormatVersion = transactionsFormat
	}
	if s == d.saved.stamp && !d.saved.unknown {
		return nil
	}
	err := s.write(d.fs, d.path)
	if d.saved.unknown = err != nil; err != nil {
		return fmt.Errorf("update %s: %w", identityName, err)
	}
	d.saved.stamp = s
	return nil
}

// RequireElections durably and permanently makes releases in which brokers hold no elections refuse
// the directory. It is idempotent and safe for concurrent use.
func (d *Dir) RequireElections() error {
	return d.changeStamp(func(s *stamp) { s.Elections = true })
}

// RequireTransactions durably and permanently makes releases without Kafka transactions refuse the
// directory. It is idempotent and safe for concurrent use.
func (d *Dir) RequireTransactions() error {
	return d.changeStamp(func(s *stamp) { s.Transactions = true })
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
