// SPDX-License-Identifier: Apache-2.0

package logstore

import (
	"context"
	"time"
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
