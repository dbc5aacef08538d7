// SPDX-License-Identifier: Apache-2.0

package logstore

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/storage"
)

// metrics are summed over all logs: a label per shard would grow with the catalog.
type metrics struct {
	bytes, batches, deletedBytes, repairedTails prometheus.Counter
	flushRecords, flushSeconds                  prometheus.Histogram
}

func (st *Store) registerMetrics() {
	on := st.Meter
	st.registerGauges(on)
	journalMetrics(on, st.Dir.Journal())
	st.metrics = metrics{
		bytes:         on.Counter("margay_append_bytes_total", "Bytes appended to logs."),
		batches:       on.Counter("margay_append_batches_total", "Batches appended to logs, including control batches."),
		deletedBytes:  on.Counter("margay_reclaimed_bytes_total", "Bytes of deleted segments."),
		repairedTails: on.Counter("margay_repaired_tails_total", "Incomplete writes truncated during recovery."),
		flushRecords:  on.Histogram("margay_flush_records", "Records made durable by one flush.", prometheus.ExponentialBuckets(1, 4, 10)),
		flushSeconds:  on.Histogram("margay_flush_seconds", "Duration of one flush.", prometheus.ExponentialBuckets(50e-6, 2, 16)),
	}
}

// registerGauges registers the gauges for disk space and descriptors.
func (st *Store) registerGauges(on meter.Set) {
	on.GaugeFunc("margay_disk_free_bytes", "Free bytes of the data disk; NaN if the query fails.", func() float64 {
		free, err := st.FS.Free(st.Dir.Path())
		if err != nil {
			return math.NaN()
		}
		return float64(free)
	})
	on.GaugeFunc("margay_disk_reserve_bytes", "Free bytes below which records are refused.", func() float64 { return float64(st.Space.Reserve()) })
	on.GaugeFunc("margay_disk_full", "1 while records are refused because the disk is full.", func() float64 {
		if st.Space.KnownFull() {
			return 1
		}
		return 0
	})
	on.GaugeFunc("margay_open_logs", "Logs on disk that are open.", func() float64 { return float64(st.Descriptors.Used()) })
	on.GaugeFunc("margay_open_logs_limit", "Number of open logs on disk that have a file descriptor each; 0 for no limit.", func() float64 { return float64(st.descriptorLimit()) })
	on.GaugeFunc("margay_sealed_files", "Finished segments that are kept open for readers.", func() float64 { return float64(st.files.Open()) })
	on.GaugeFunc("margay_sealed_files_limit", "Finished segments that may be kept open for readers.", func() float64 { return float64(st.SealedFiles) })
}

// descriptorLimit returns the number of descriptors for open logs, or 0 if there is no limit. A
// node's file system enforces its own limit, by closing the files of idle logs.
func (st *Store) descriptorLimit() int {
	if pool, ok := st.FS.(interface{ DescriptorLimit() int }); ok {
		return pool.DescriptorLimit()
	}
	return st.OpenLogs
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

// CountDeleted adds the size of deleted segments to the metrics.
func (st *Store) CountDeleted(bytes int64) { st.metrics.deletedBytes.Add(float64(bytes)) }

func (m *metrics) flushed(records uint64, took time.Duration) {
	m.flushRecords.Observe(float64(records))
	m.flushSeconds.Observe(took.Seconds())
}
