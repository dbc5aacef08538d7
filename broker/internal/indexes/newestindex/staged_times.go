// SPDX-License-Identifier: Apache-2.0

package newestindex

import (
	"slices"
	"sync"

	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

const (
	// spareRuns is how many runs a table may have beyond two for each key before it is pruned.
	spareRuns = 1024
	runBytes  = 32 // memory of a stagedRun, with the slack of its slice
)

// StagedTimes finds, for a record of a Kafka transaction, a time at which that was still open.
//
// Each shard releases a committed transaction at its own pace, so append times do not order its records
// across shards. They only show that a record was written between this time and its append. The times
// come from the staged batches in the log, so a relocated record has none once the index is rebuilt.
//
// It is safe for concurrent use.
type StagedTimes struct {
	mu   sync.RWMutex
	runs []stagedRun // sorted by offset; only appended to
	// A record that a reader has found may be replaced, and its run pruned, before the reader looks up
	// its time. So pruning leaves this table intact and makes a new one, next, which gets all later runs.
	next *StagedTimes
}

// stagedRun is the offsets [from, until), which one transaction has released.
type stagedRun struct {
	from, until uint64
	at          int64 // append time (us) of its last staged batch in the shard, or an earlier time
}

// Of returns the time (us) for the record at an offset, or 0 if no transaction is known to have written it.
func (t *StagedTimes) Of(offset uint64) (at int64) {
	for t != nil && at == 0 {
		t.mu.RLock()
		if i, found := findRun(t.runs, offset); found {
			at = t.runs[i].at
		}
		next := t.next
		t.mu.RUnlock()
		t = next
	}
	return at
}

func findRun(runs []stagedRun, offset uint64) (i int, found bool) {
	return slices.BinarySearchFunc(runs, offset, func(r stagedRun, offset uint64) int {
		switch {
		case r.until <= offset:
			return -1
		case r.from > offset:
			return 1
		}
		return 0
	})
}

func (t *StagedTimes) add(r stagedRun) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.runs); n > 0 && t.runs[n-1].until == r.from && t.runs[n-1].at == r.at {
		t.runs[n-1].until = r.until
		return
	}
	t.runs = append(t.runs, r)
}

// stagedTracker builds a [StagedTimes] from the batches of a log. It is that table's only writer.
type stagedTracker struct {
	times      *StagedTimes
	byProducer map[uint64]int64 // stagedRun.at of each producer's latest transaction
}

func newStagedTracker() stagedTracker {
	return stagedTracker{times: &StagedTimes{}, byProducer: map[uint64]int64{}}
}

func (s *stagedTracker) bytes() int64 { return runBytes * int64(len(s.times.runs)+len(s.byProducer)) }

// apply takes the next batch. The first must begin a segment, whose checkpoint lists the slots.
func (s *stagedTracker) apply(b batch.Batch) error {
	if staged := b.Staged(); staged != nil {
		s.byProducer[staged.ProducerID()] = b.AppendTime()
		return nil
	}
	if b.IsControl() {
		return s.applySlots(b)
	}
	if at, staged := s.byProducer[b.ProducerID()]; staged && b.HasOffsets() {
		s.times.add(stagedRun{from: b.BaseOffset(), until: b.NextOffset(), at: at})
	}
	return nil
}

func (s *stagedTracker) applySlots(b batch.Batch) error {
	entries, err := b.Entries()
	for _, entry := range entries {
		slot, ok := entry.(batch.Slot)
		switch _, seen := s.byProducer[slot.Producer]; {
		case !ok:
		case len(slot.Staged) == 0: // it has nothing to release
			delete(s.byProducer, slot.Producer)
		case seen:
		case len(slot.Window) > 0: // its staged batches were deleted after their release
			s.byProducer[slot.Producer] = slot.Window[len(slot.Window)-1].AppendTime
		default: // a committed slot has no window, and the shard may have heard of the commit late
			s.byProducer[slot.Producer] = longAgo
		}
	}
	return err
}

// prune drops the runs that hold no key's newest record, once those are the majority.
func (s *stagedTracker) prune(index *keyindex.Index) {
	old := s.times
	if len(old.runs) <= 2*index.Len()+spareRuns {
		return
	}
	needed := make([]bool, len(old.runs))
	index.Ascend("", "", false, func(_ string, e keyindex.Entry) bool {
		if i, found := findRun(old.runs, e.Offset); found {
			needed[i] = true
		}
		return true
	})
	s.times = &StagedTimes{}
	for i, r := range old.runs {
		if needed[i] {
			s.times.runs = append(s.times.runs, r)
		}
	}
	old.mu.Lock()
	defer old.mu.Unlock()
	old.next = s.times
}
