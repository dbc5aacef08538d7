// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/meter"
	"margay.dev/broker/internal/tierread"
	"margay.dev/wire/batch"
)

// This file connects the readers of tiered logs to the broker's [tierread.Cache].

// tierCacheConfig returns the settings of the cache outside a simulation.
func (h *Host) tierCacheConfig() tierread.Config {
	return tierread.Config{Store: h.cfg.Tier.Store, Bytes: h.cfg.Tier.CacheBytes, History: h.History(), Clock: h.cfg.Clock, Logger: h.log}
}

// ArchivedAppendTime is [tierread.Archive.AppendTime] for an offset below the local start. It returns 0 if
// the log has no such record.
func (s *Shard) ArchivedAppendTime(offset uint64) (micros int64, fetching bool) {
	row, ok := s.View().Manifest.RowFromOffset(offset)
	if !ok || offset < row.FromOffset {
		return 0, false
	}
	return s.log.Archive.AppendTime(row, offset)
}

// listsRow implements [tierread.Archive.Lists].
func (s *Shard) listsRow(row batch.TierRow) bool {
	listed, ok := s.View().Manifest.Row(row.FromSequence)
	return ok && listed == row
}

func (h *Host) tierReadMetrics(on meter.Set) {
	stats := func() tierread.Stats { return h.shards.archives.Stats() }
	on.GaugeFunc("margay_tier_cache_bytes", "Memory that holds parts of objects for readers, including fetches in flight.", func() float64 {
		return float64(stats().Bytes)
	})
	on.GaugeFunc("margay_tier_fetches_waiting", "Reads from the object store that are queued or in flight.", func() float64 {
		return float64(stats().Waiting)
	})
	on.CounterFunc("margay_tier_fetches_total", "Reads from the object store that have ended.", func() uint64 { return stats().Fetches })
	on.CounterFunc("margay_tier_fetch_failures_total", "Reads from the object store that failed or returned damaged bytes.", func() uint64 {
		return stats().Failures
	})
	on.CounterFunc("margay_tier_fetched_bytes_total", "Bytes read from the object store.", func() uint64 { return stats().FetchedBytes })
}
