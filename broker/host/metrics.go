// SPDX-License-Identifier: Apache-2.0

package host

import (
	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/accounting/meter"
)

// metrics are those of the host itself. The packages that run its shards register their own.
type metrics struct {
	shipped     prometheus.Counter // bytes sent to followers; zero on a single node
	openSeconds prometheus.Histogram
	unknown     prometheus.Gauge
	shards      []prometheus.Gauge // shard counts, indexed by State
}

func (h *Host) newMetrics(on meter.Set) *metrics {
	h.historyMetrics(on)
	h.tierMetrics(on)
	h.tierReadMetrics(on)
	on.GaugeFunc("margay_key_index_bytes", "Memory used by the key indexes of all shards.", func() float64 { return float64(h.shards.KeyMemory.Used()) })
	on.GaugeFunc("margay_key_index_limit_bytes", "Memory limit for key indexes. At the limit, new cache keys and reads by key of other logs are refused.", func() float64 { return float64(h.cfg.KeyBytes) })
	on.GaugeFunc("margay_dedup_bytes", "Memory used by the dedup ids of all shards.", func() float64 { return float64(h.shards.KeyMemory.DedupsUsed()) })
	on.GaugeFunc("margay_dedup_limit_bytes", "Memory budget for dedup ids. Beyond it, shards without max_dedup_ids refuse new ids unless they have few.", func() float64 {
		return float64(h.shards.KeyMemory.DedupLimit())
	})
	on.GaugeFunc("margay_replication_degraded_shards", "Replicated shards led by this broker that are opening or have a lagging follower.", func() float64 {
		return float64(len(h.Heartbeat().Degraded))
	})
	on.GaugeFunc("margay_peers_unreachable", "Brokers that have not responded to this one for a second.", func() float64 {
		return float64(len(h.Heartbeat().Unreachable))
	})
	return &metrics{
		shipped:     on.Counter("margay_replication_sent_bytes_total", "Bytes of batches sent to followers."),
		openSeconds: on.Histogram("margay_shard_open_seconds", "Time taken to open a shard, including failed attempts.", prometheus.ExponentialBuckets(1e-3, 4, 9)),
		unknown:     on.Gauge("margay_unknown_shards", "Shard directories that the catalog does not know; they are kept."),
		shards:      on.Gauges("margay_shards", "Shards that this broker leads or holds a faulty replica of, by state.", "state", stateNames[:]...),
	}
}
