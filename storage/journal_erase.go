// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"

	"margay.dev/storage/internal/journal"
)

// ErrJournalBusy means that a shard still depends on the journal's entries, so that they cannot be erased yet.
var ErrJournalBusy = errors.New("a segment could not be flushed, so the journal has the only copy of its newest batches")

// Erase overwrites all entries that the journal had when it was called. A freed frame otherwise keeps its copy
// of the records until the ring comes round again, which may be never.
//
// The journal stays in use: Erase holds up its flushes for one small write at a time. It needs no disk space,
// and writes nothing that an earlier call has erased.
func (j *Journal) Erase() error {
	j.mu.Lock()
	end := j.ring.Head
	j.mu.Unlock()
	j.WriteBack()
	for {
		var done bool
		var err error
		j.withFile(func() { done, err = j.eraseNext(end) })
		if err != nil {
			return fmt.Errorf("erase %s: %w", j.name(), err)
		}
		if done {
			return nil
		}
	}
}

// eraseNext zeroes the next part of the free space, and reports whether no frame before the position end is
// left. The caller holds the io lock.
//
// The free space has the positions from the head up to the start plus the capacity. It is zeroed in that
// order, in which new frames would overwrite it. So a void never disappears before the entries that it cancels.
func (j *Journal) eraseNext(end uint64) (done bool, _ error) {
	r := j.ring
	switch {
	case j.closed:
		return false, ErrClosed
	case j.file == nil:
		return true, nil
	case r.Start < end: // a replay needs those frames
		return false, ErrJournalBusy
	}
	from, until := max(j.erased, r.Head), end+r.Capacity
	if from >= until {
		return true, nil
	}
	size, err := j.file.Size()
	if err != nil {
		return false, err
	}
	at := from % r.Capacity
	grown := min(uint64(max(size-journal.RingOffset, 0)), r.Capacity)
	if at >= grown { // the file does not reach this part of the ring yet
		j.erased = from + r.Capacity - at
		return false, nil
	}
	n := min(until-from, grown-at, uint64(len(zeros)))
	if _, err := writeAt(j.file, zeros[:n], int64(journal.RingOffset+at)); err != nil {
		return false, err
	}
	if err := j.file.Sync(); err != nil {
		return false, err
	}
	j.erased = from + n
	return false, nil
}
