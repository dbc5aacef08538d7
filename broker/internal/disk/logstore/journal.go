// SPDX-License-Identifier: Apache-2.0

package logstore

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/wire/wait"
)

const (
	// journalIdle is how long the journal may go without an entry before it is emptied.
	journalIdle = time.Second
	// journalAge is how long an entry waits for a write-back if the journal is neither idle nor half
	// full. It bounds what damage to the journal can destroy. A write-back flushes the segment of every
	// shard with entries, so a much shorter time would undo the sharing.
	journalAge = 30 * time.Second
)

// WriteBackJournal flushes the segments that depend on the journal whenever it is half full, has
// become idle or has old entries, until ctx ends.
func (st *Store) WriteBackJournal(ctx context.Context) error {
	j := st.Dir.Journal()
	added := j.Added()
	var idle, old <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-added:
			added, idle = nil, time.After(journalIdle)
			if old == nil {
				old = time.After(journalAge)
			}
			continue
		case <-idle:
			added = j.Added()
			if len(added) > 0 {
				continue
			}
		case <-j.Due():
		case <-old:
		}
		j.WriteBack()
		old = nil
		if j.Stats().Bytes > 0 { // entries arrived meanwhile, or a flush failed
			old = time.After(journalAge)
		}
	}
}

// eraseAgain is the delay after a planned erasure of the journal has failed.
const eraseAgain = time.Minute

// journalErasure plans the erasures of the journal. The plan is not stored, because a start removes the journal.
type journalErasure struct {
	running *semaphore.Weighted // one at a time, so that requests cannot take all the disk's flushes
	planned chan struct{}       // receives a value when due has become earlier

	mu  sync.Mutex
	due time.Time // zero if none is planned
}

// EraseJournal overwrites the journal's copies of all earlier appends. ctx limits only the wait for another call.
func (st *Store) EraseJournal(ctx context.Context) error {
	if err := st.erasure.running.Acquire(ctx, 1); err != nil {
		return err
	}
	defer st.erasure.running.Release(1)
	return st.Dir.Journal().Erase()
}

// EraseJournalWithin plans a call of [Store.EraseJournal]. It does not block.
func (st *Store) EraseJournalWithin(d time.Duration) {
	e := &st.erasure
	due := st.Clock().Add(d)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.due.IsZero() || due.Before(e.due) {
		e.due = due
		wait.Signal(e.planned)
	}
}

// EraseJournalWhenDue performs the planned erasures, until ctx ends.
func (st *Store) EraseJournalWhenDue(ctx context.Context) error {
	e := &st.erasure
	var timer <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-e.planned:
			e.mu.Lock()
			timer = time.After(e.due.Sub(st.Clock()))
			e.mu.Unlock()
		case <-timer:
			e.mu.Lock()
			e.due = time.Time{} // first, because the erasure misses what is deleted while it runs
			e.mu.Unlock()
			if err := st.EraseJournal(ctx); err != nil && ctx.Err() == nil {
				st.Logger.Warn("cannot erase deleted records from the journal; retrying", "error", err)
				st.EraseJournalWithin(eraseAgain)
			}
		}
	}
}
