// SPDX-License-Identifier: Apache-2.0

package host

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/meter"
	"margay.dev/broker/shard"
)

// metrics are the host's, summed over its shards: a label per shard would grow with the catalog.
type metrics struct {
	bytes, batches, deletedBytes, poisoned, repairedTails prometheus.Counter
	expired, lasts, ticks, expiredKeys, relocated         prometheus.Counter
	shipped, promotions, truncations, rebuilds            prometheus.Counter
	repairedSegments                                      prometheus.Counter
	flushRecords, flushSeconds, openSeconds               prometheus.Histogram
	unknown                                               prometheus.Gauge
	shards                                                []prometheus.Gauge   // by State
	moves, deletedRecords                                 []prometheus.Counter // by shard.Cause
}

// causes are spelled in the order of shard.Cause.
var causes = []string{"retention", "trim", "full_disk", "liveness"}

func newMetrics(h *Host) *metrics {
	on := meter.On(h.cfg.Registerer)
	h.diskMetrics(on)
	journalMetrics(on, h.cfg.Dir.Journal())
	h.historyMetrics(on)
	h.tierMetrics(on)
	h.tierReadMetrics(on)
	on.GaugeFunc("margay_inbox_requests", "Requests queued in the inboxes of all shards.", func() float64 {
		n, _ := queued(h.Shards())
		return float64(n)
	})
	on.GaugeFunc("margay_inbox_bytes", "Bytes of publishes queued in the inboxes of all shards.", func() float64 {
		_, n := queued(h.Shards())
		return float64(n)
	})
	on.GaugeFunc("margay_cursors", "Cursors of durable subscriptions, by name and shard.", func() float64 {
		n, _ := remembered(h.Shards())
		return float64(n)
	})
	on.GaugeFunc("margay_last_records", "Registered last wills.", func() float64 {
		_, n := remembered(h.Shards())
		return float64(n)
	})
	on.GaugeFunc("margay_replication_degraded_shards", "Replicated shards led by this broker that are opening or have a lagging follower.", func() float64 {
		return float64(len(h.Heartbeat().Degraded))
	})
	on.GaugeFunc("margay_peers_unreachable", "Brokers that have not responded to this one for a second.", func() float64 {
		return float64(len(h.Heartbeat().Unreachable))
	})
	return &metrics{
		bytes:          on.Counter("margay_append_bytes_total", "Bytes appended to logs."),
		batches:        on.Counter("margay_append_batches_total", "Batches appended to logs, including control batches."),
		deletedBytes:   on.Counter("margay_reclaimed_bytes_total", "Bytes of deleted segments."),
		poisoned:       on.Counter("margay_flush_failures_total", "Flushes that failed; each closes its shard and opens it again."),
		repairedTails:  on.Counter("margay_repaired_tails_total", "Incomplete writes truncated during recovery."),
		expired:        on.Counter("margay_cursors_expired_total", "Cursors of durable subscriptions deleted because they were unused."),
		ticks:          on.Counter("margay_schedule_ticks_total", "Ticks that schedules have pushed."),
		lasts:          on.Counter("margay_last_records_published_total", "Last wills published after a lost connection."),
		expiredKeys:    on.Counter("margay_keys_expired_total", "Keys whose time to live has ended, and whose tombstone was appended."),
		relocated:      on.Counter("margay_carried_records_total", "Live records relocated by compaction."),
		shipped:        on.Counter("margay_replication_sent_bytes_total", "Bytes of batches sent to followers."),
		promotions:     on.Counter("margay_replication_promotions_total", "Times this broker became the leader of a replicated shard."),
		truncations:    on.Counter("margay_replication_truncations_total", "Times a replica removed uncommitted batches from the end of its log."),
		rebuilds:       on.Counter("margay_replication_rebuilds_total", "Times a replica fell behind retention and copied its log again."),
		flushRecords:   on.Histogram("margay_flush_records", "Records made durable by one flush.", prometheus.ExponentialBuckets(1, 4, 10)),
		flushSeconds:   on.Histogram("margay_flush_seconds", "Duration of one flush.", prometheus.ExponentialBuckets(50e-6, 2, 16)),
		openSeconds:    on.Histogram("margay_shard_open_seconds", "Time taken to open a shard, including failed attempts.", prometheus.ExponentialBuckets(1e-3, 4, 9)),
		unknown:        on.Gauge("margay_unknown_shards", "Shard directories that the catalog does not know; they are kept."),
		shards:         on.Gauges("margay_shards", "Shards that this broker leads or holds a faulty copy of, by state.", "state", stateNames[:]...),
		moves:          on.Counters("margay_log_start_moves_total", "Times the start of a log advanced, by cause.", "cause", causes...),
		deletedRecords: on.Counters("margay_log_start_records_total", "Records deleted from the start of a log, by cause.", "cause", causes...),

		repairedSegments: on.Counter("margay_replication_repaired_segments_total", "Damaged segments replaced with the batches of other replicas."),
	}
}

// diskMetrics registers the gauges for disk space, descriptors and index memory.
func (h *Host) diskMetrics(on meter.Set) {
	on.GaugeFunc("margay_disk_free_bytes", "Free bytes of the data disk; NaN if the query fails.", func() float64 {
		free, err := h.cfg.FS.Free(h.cfg.Dir.Path())
		if err != nil {
			return math.NaN()
		}
		return float64(free)
	})
	on.GaugeFunc("margay_disk_reserve_bytes", "Free bytes below which records are refused.", func() float64 { return float64(h.space.Reserve()) })
	on.GaugeFunc("margay_disk_full", "1 while records are refused because the disk is full.", func() float64 {
		if h.space.KnownFull() {
			return 1
		}
		return 0
	})
	on.GaugeFunc("margay_open_logs", "Logs on disk that are open.", func() float64 { return float64(h.descriptors.Used()) })
	on.GaugeFunc("margay_open_logs_limit", "Number of open logs on disk that have a file descriptor each; 0 for no limit.", func() float64 { return float64(h.descriptorLimit()) })
	on.GaugeFunc("margay_key_index_bytes", "Memory used by the key indexes of all shards.", func() float64 { return float64(h.keyMemory.Used()) })
	on.GaugeFunc("margay_key_index_limit_bytes", "Memory limit for key indexes. At the limit, new cache keys and reads by key of other logs are refused.", func() float64 { return float64(h.cfg.KeyBytes) })
	on.GaugeFunc("margay_sealed_files", "Finished segments that are kept open for readers.", func() float64 { return float64(h.store.files.Open()) })
	on.GaugeFunc("margay_sealed_files_limit", "Finished segments that may be kept open for readers.", func() float64 { return float64(h.cfg.SealedFiles) })
}

func (m *metrics) moved(v shard.Move) {
	m.moves[v.Cause].Inc()
	m.deletedRecords[v.Cause].Add(float64(v.To.Offset - v.From.Offset))
}

func (m *metrics) wrote(bytes int64, batches int) {
	m.bytes.Add(float64(bytes))
	m.batches.Add(float64(batches))
}

// did counts the expiries, last wills and ticks of one step.
func (m *metrics) did(eff *shard.Effects) {
	m.expired.Add(float64(eff.CursorsExpired))
	m.lasts.Add(float64(eff.LastsPublished))
	m.ticks.Add(float64(eff.Ticks))
	m.expiredKeys.Add(float64(eff.Expired))
}

func (m *metrics) flushed(records int64, took time.Duration) {
	m.flushRecords.Observe(float64(records))
	m.flushSeconds.Observe(took.Seconds())
}
