// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/broker/internal/meter"
)

// journalIdle is how long the journal may go without an entry before it is emptied.
const journalIdle = time.Second

// writeBackJournal flushes the segments that depend on the journal whenever it is half full or has
// become idle, until ctx ends.
func (h *Host) writeBackJournal(ctx context.Context) error {
	j := h.cfg.Dir.Journal()
	added := j.Added()
	var idle <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-j.Due():
			j.WriteBack()
		case <-added:
			added, idle = nil, time.After(journalIdle)
		case <-idle:
			if added = j.Added(); len(added) == 0 {
				j.WriteBack()
			}
		}
	}
}

func (h *Host) journalMetrics(on meter.Set) {
	j := h.cfg.Dir.Journal()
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
