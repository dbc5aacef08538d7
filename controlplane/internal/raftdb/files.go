// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/raft"
	raftbolt "github.com/hashicorp/raft-boltdb/v2"
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/durable"
)

const (
	logName  = "raft.db"
	lockWait = 2 * time.Second
	// termKey is where Raft keeps its term in the stable store.
	termKey = "CurrentTerm"
	// eraGap is the least by which [Recover] skips ahead of the member's own log.
	eraGap = 1 << 30
)

// files are a member's log, votes and snapshots.
type files struct {
	bolt      *raftbolt.BoltStore
	snapshots *raft.FileSnapshotStore
	members   membershipAt // the membership after the last entry, when the files were opened
}

func damaged(dir string, cause error) error {
	return fmt.Errorf("the catalog in %s is %w: %w", dir, catalog.ErrDamaged, cause)
}

// openFiles opens and verifies the files. It refuses to create them, because a member that has
// forgotten its log must not vote.
func openFiles(dir string, log *slog.Logger) (f *files, err error) {
	if info, err := os.Stat(filepath.Join(dir, logName)); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		return nil, damaged(dir, errors.New(logName+" is missing or empty"))
	}
	// bbolt panics or faults on a damaged page.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			f, err = nil, damaged(dir, fmt.Errorf("unreadable page: %.200v", p))
		}
	}()
	if f, err = createFiles(dir, log); err != nil {
		return nil, err
	}
	m, _, err := f.replay()
	if err != nil {
		if !errors.Is(err, catalog.ErrNewer) {
			err = damaged(dir, err)
		}
		return nil, errors.Join(err, f.bolt.Close())
	}
	f.members = m.membershipNow()
	return f, nil
}

func createFiles(dir string, log *slog.Logger) (f *files, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f = &files{}
	f.bolt, err = raftbolt.New(raftbolt.Options{Path: filepath.Join(dir, logName), BoltOptions: &bolt.Options{Timeout: lockWait}})
	switch _, system := errors.AsType[*fs.PathError](err); {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("open catalog %s: %w", dir, catalog.ErrLocked)
	case system:
		return nil, err
	case err != nil:
		return nil, damaged(dir, err)
	}
	if f.snapshots, err = raft.NewFileSnapshotStoreWithLogger(dir, 1, newLogger(log)); err != nil {
		return nil, errors.Join(err, f.bolt.Close())
	}
	return f, nil
}

// replay returns the state after every stored entry, committed or not, and the last index.
func (f *files) replay() (m *machine, last uint64, err error) {
	m = newMachine()
	stored, err := f.snapshots.List()
	if err != nil {
		return nil, 0, err
	}
	if len(stored) > 0 {
		meta, content, err := f.snapshots.Open(stored[0].ID)
		if err != nil {
			return nil, 0, err
		}
		if err := errors.Join(m.Restore(content), content.Close()); err != nil {
			return nil, 0, err
		}
		last = meta.Index
	}
	end, err := f.bolt.LastIndex()
	for ; err == nil && last < end; last++ {
		var entry raft.Log
		if err := f.bolt.GetLog(last+1, &entry); err != nil {
			return nil, 0, fmt.Errorf("entry %d: %w", last+1, err)
		}
		if entry.Type == raft.LogCommand {
			if m.Apply(&entry); !errors.Is(m.broken, errDiverged) { // [DB.repair] handles that
				err = m.broken
			}
		}
	}
	return m, last, err
}

// restart makes s the whole state, and self its only voter. s.Index is also the new term. A crash
// leaves either the old state or the new one.
func (f *files) restart(s *snapshot, self Member) error {
	if err := f.bolt.SetUint64([]byte(termKey), s.Index); err != nil {
		return err
	}
	voters := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(self.ID), Address: self.raftAddress()}}}
	_, encoder := raft.NewInmemTransport("") // only encodes the address
	sink, err := f.snapshots.Create(raft.SnapshotVersionMax, s.Index, s.Index, voters, s.Index, encoder)
	if err != nil {
		return err
	}
	if err := s.Persist(sink); err != nil {
		return err
	}
	return f.bolt.DeleteRange(0, s.Index)
}

// Create prepares dir for a member that joins. The leader sends it the catalog.
func Create(dir string) error {
	f, err := createFiles(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return errors.Join(f.bolt.Close(), durable.FlushDir(dir))
}

// Found prepares a new dir for the first member, with the given catalog.
func Found(dir string, self Member, head store.Head, rows []store.Row) error {
	f, err := createFiles(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	s := &snapshot{Format: format, Index: 1, Head: head}
	for _, r := range rows {
		s.Rows = append(s.Rows, snapshotRow{r, head.Version})
	}
	return errors.Join(f.restart(s, self), f.bolt.Close(), durable.FlushDir(dir))
}

// Recover makes the stopped member in dir the only voter, and returns the head of its catalog.
// Commits that it had not received are lost.
//
// The new index and term are the time in microseconds. They are thus above those of every other
// member, which therefore discards its own log for this one's snapshot.
func Recover(dir string, self Member, now time.Time) (store.Head, error) {
	f, err := openFiles(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return store.Head{}, err
	}
	head, err := f.recover(self, now)
	return head, errors.Join(err, f.bolt.Close())
}

func (f *files) recover(self Member, now time.Time) (store.Head, error) {
	m, last, err := f.replay()
	if err != nil {
		return store.Head{}, err
	}
	s, err := m.snapshot()
	if err != nil {
		return store.Head{}, err
	}
	if s.Head.Version == 0 {
		return store.Head{}, errors.New("this member has never received the catalog; if no survivor has, start all nodes with empty directories")
	}
	s.Index = max(last+eraGap, uint64(max(now.UnixMicro(), 0)))
	s.Era, s.RecoveredBy = s.Index, self.ID
	return s.Head, f.restart(s, self)
}
