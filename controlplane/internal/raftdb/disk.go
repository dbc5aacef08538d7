// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// stallAfter is how long a write may take before the member stops acting as the leader.
	stallAfter = 3 * time.Second
	// abstainFor is how long a member does not stand for election after a failed write.
	abstainFor = 5 * time.Second
	// fullFor is how long a disk counts as full after a write has found no space. A voter that loses
	// elections may write nothing for several times abstainFor.
	fullFor = 30 * time.Second
)

// raftStore is what Raft needs of [files].
type raftStore interface {
	raft.LogStore
	raft.StableStore
}

// disk is Raft's store. It records whether writes hang or fail, because Raft's heartbeats and
// elections ignore both. It also repeats the writes whose failure Raft cannot handle.
type disk struct {
	raftStore
	closed <-chan struct{} // once the member can no longer send anything
	log    *slog.Logger
	term   atomic.Uint64 // the stored one

	beforeWrite func() error // [Options.BeforeWrite]

	writing sync.Mutex                // held for a whole write, with its repetitions
	began   atomic.Pointer[time.Time] // when the write in progress began, or nil
	failed  atomic.Pointer[time.Time] // when the latest write failed; nil if it succeeded
	// noSpace is when a write last found the disk full, or nil if entries were stored since. Other
	// writes do not reset it, because terms and votes may still fit into the file's free pages.
	noSpace atomic.Pointer[time.Time]
}

func newDisk(s raftStore, closed <-chan struct{}, log *slog.Logger) *disk {
	d := &disk{raftStore: s, closed: closed, log: log}
	term, _ := s.GetUint64([]byte(termKey)) // a new member has none, and Raft reports other errors
	d.term.Store(term)
	return d
}

// stalled reports whether a write has been in progress for too long.
func (d *disk) stalled() bool {
	began := d.began.Load()
	return began != nil && time.Since(*began) > stallAfter
}

// failing reports whether the latest write is recent, and has failed.
func (d *disk) failing() bool {
	failed := d.failed.Load()
	return failed != nil && time.Since(*failed) < abstainFor
}

// full reports whether a recent write has found no space.
func (d *disk) full() bool {
	noSpace := d.noSpace.Load()
	return noSpace != nil && time.Since(*noSpace) < fullFor
}

// write calls f. If patient is set, it repeats f until that succeeds or the member closes.
func (d *disk) write(patient bool, f func() error) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	d.began.Store(new(time.Now()))
	defer d.began.Store(nil)
	for first := true; ; first = false {
		err := d.attempt(f)
		if err == nil {
			d.failed.Store(nil)
			return nil
		}
		d.failed.Store(new(time.Now()))
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			d.noSpace.Store(new(time.Now()))
		}
		if !patient {
			return err
		}
		if first {
			d.log.Error("cannot write to this node's copy of the catalog; it takes no part until it can", "error", err)
		}
		select {
		case <-d.closed:
			return err
		case <-time.After(electionTimeout):
		}
	}
}

func (d *disk) attempt(write func() error) error {
	if d.beforeWrite != nil {
		if err := d.beforeWrite(); err != nil {
			return err
		}
	}
	return write()
}

// StoreLogs insists on a configuration. A leader adopts one even if storing it has failed, and would
// then count votes by a list that no log holds.
func (d *disk) StoreLogs(entries []*raft.Log) error {
	configures := slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration })
	err := d.write(configures, func() error { return d.raftStore.StoreLogs(entries) })
	if err == nil {
		d.noSpace.Store(nil)
	}
	return err
}

func (d *disk) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

func (d *disk) DeleteRange(first, last uint64) error {
	return d.write(false, func() error { return d.raftStore.DeleteRange(first, last) })
}

func (d *disk) Set(key, value []byte) error {
	return d.write(false, func() error { return d.raftStore.Set(key, value) })
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	if string(key) == termKey {
		d.raiseTerm(value)
		return nil
	}
	return d.write(false, func() error { return d.raftStore.SetUint64(key, value) })
}

// raiseTerm returns once the stored term is at least term, or the member has closed. Raft would panic
// on an error, and take the broker in the same process with it.
func (d *disk) raiseTerm(term uint64) {
	if term <= d.term.Load() { // a heartbeat must not wait for another write; see [transport.SetHeartbeatHandler]
		return
	}
	_ = d.write(true, func() error { // a closed member cannot act on the term
		if term <= d.term.Load() {
			return nil
		}
		if err := d.raftStore.SetUint64([]byte(termKey), term); err != nil {
			return err
		}
		d.term.Store(term)
		return nil
	})
}
