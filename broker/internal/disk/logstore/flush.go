// SPDX-License-Identifier: Apache-2.0

package logstore

import "margay.dev/storage"

// Flush flushes a log unless it has nothing to flush. It waits for one of the permits.
func (st *Store) Flush(log storage.Log) error {
	before, began := log.State(), st.Clock()
	if before.Flushed == before.Length && !before.Poisoned { // a poisoned log must return its error
		return nil
	}
	_, err := st.committer.Flush(log)
	if err := st.Disk.CountWrite(err); err != nil {
		return err
	}
	st.metrics.flushed(unflushedRecords(before), st.Clock().Sub(began))
	return nil
}

// FlushTogether flushes logs with one frame of the journal, and calls done with each one's index and
// result. A log that the journal skips is flushed by its own goroutine, so that its disk delays no
// other. Its call of done may follow the return.
func (st *Store) FlushTogether(logs []*storage.Disk, done func(i int, err error)) {
	records, skipped := make([]uint64, len(logs)), make([]bool, len(logs))
	for i, log := range logs {
		records[i] = unflushedRecords(log.State())
	}
	began := st.Clock()
	st.Dir.Journal().FlushLogs(logs, func(i int) {
		skipped[i] = true
		st.Runner.Start(st.Workers, func() { done(i, st.Flush(logs[i])) })
	})
	took := st.Clock().Sub(began)
	for i := range logs {
		if !skipped[i] {
			_ = st.Disk.CountWrite(nil) // before the confirmation, which a rollback of the directory must not hide
			st.metrics.flushed(records[i], took)
			done(i, nil)
		}
	}
}

// maxFlushedRecords separates a flush of records from one that also has a restore's skip.
const maxFlushedRecords = 1 << 22

// unflushedRecords returns 0 if the log has an unflushed long skip, whose offsets would dominate the metric's sum.
func unflushedRecords(s storage.State) uint64 {
	if n := s.NextOffset - s.FlushedOffset; n <= maxFlushedRecords {
		return n
	}
	return 0
}
