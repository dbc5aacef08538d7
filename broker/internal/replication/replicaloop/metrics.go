// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/accounting/meter"
)

// metrics are summed over all replicas: a label per shard would grow with the catalog.
type metrics struct {
	poisoned, promotions, truncations, rebuilds, repairedSegments, notes prometheus.Counter
}

func newMetrics(on meter.Set) metrics {
	return metrics{
		poisoned:         on.Counter("margay_flush_failures_total", "Flushes that failed; each closes its shard and opens it again."),
		notes:            on.Counter("margay_state_notes_total", "State notes written, which shorten the replay of a failover or a start."),
		promotions:       on.Counter("margay_replication_promotions_total", "Times this broker became the leader of a replicated shard."),
		truncations:      on.Counter("margay_replication_truncations_total", "Times a replica removed uncommitted batches from the end of its log."),
		rebuilds:         on.Counter("margay_replication_rebuilds_total", "Times a replica fell behind retention and copied its log again."),
		repairedSegments: on.Counter("margay_replication_repaired_segments_total", "Damaged segments replaced with the batches of other replicas."),
	}
}
