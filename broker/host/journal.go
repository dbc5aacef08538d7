// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/broker/internal/meter"
	"margay.dev/storage"
)

const (
	// journalIdle is how long the journal may go without an entry before it is emptied.
	journalIdle = time.Second
	// journalAge is how long an entry waits for a write-back if the journal is neither idle nor half
	// full. It bounds what damage to the journal can destroy. A write-back flushes the segment of every
	// shard with entries, so a much shorter time would undo the sharing.
	journalAge = 30 * time.Second
)

// writeBackJournal flushes the segments that depend on the journal whenever it is half full, has
// become idle or has old entries, until ctx ends.
func writeBackJournal(ctx context.Context, j *storage.Journal) error {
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

func journalMetrics(on meter.Set, j *storage.Journal) {
	on.CounterFunc("margay_journal_flushes_total", "Flushes of the journal that all shards share.", func() uint64 {
		return j.Stats().Flushes
	})
	on.CounterFunc("margay_journal_entries_total", "Flushes of shards that the journal served.", func() uint64 {
		return j.Stats().Entries
	})
	on.CounterFunc("margay_journal_refused_total", "Flushes of shards that found the journal full or failing, and flushed their own segment.", func() uint64 {
		return j.Stats().Refused
	})
	on.GaugeFunc("margay_journal_bytes", "Bytes of the journal that a start after a crash would replay.", func() float64 {
		return float64(j.Stats().Bytes)
	})
}
