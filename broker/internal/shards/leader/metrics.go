// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/shard"
)

// Metrics are summed over a broker's shards: a label per shard would grow with the catalog.
type Metrics struct {
	expired, lasts, ticks, expiredKeys, relocated prometheus.Counter
	abandoned                                     prometheus.Counter
	moves, deletedRecords                         []prometheus.Counter // log start moves and deleted records, indexed by shard.Cause
}

// causes are spelled in the order of shard.Cause.
var causes = []string{"retention", "trim", "full_disk", "liveness"}

// NewMetrics registers the metrics of shards. open returns the shards that are open for clients.
func NewMetrics(on meter.Set, open func() []*Shard) *Metrics {
	on.GaugeFunc("margay_inbox_requests", "Requests queued in the inboxes of all shards.", func() float64 {
		n, _ := queued(open())
		return float64(n)
	})
	on.GaugeFunc("margay_inbox_bytes", "Bytes of publishes queued in the inboxes of all shards.", func() float64 {
		_, n := queued(open())
		return float64(n)
	})
	on.GaugeFunc("margay_cursors", "Cursors of durable subscriptions, by name and shard.", func() float64 {
		n, _ := remembered(open())
		return float64(n)
	})
	on.GaugeFunc("margay_last_records", "Registered last wills.", func() float64 {
		_, n := remembered(open())
		return float64(n)
	})
	on.GaugeFunc("margay_dedup_crowded_shards", "Shards whose dedup ids are at 80% of their limit or above.", func() float64 {
		return float64(crowdedByDedups(open()))
	})
	on.GaugeFunc("margay_erasures_waiting", "Shards whose erasure for max_compaction_lag waits for disk space, key memory or a replica.", func() float64 {
		return float64(waitingErasures(open()))
	})
	return &Metrics{
		expired:        on.Counter("margay_cursors_expired_total", "Cursors of durable subscriptions deleted because they were unused."),
		abandoned:      on.Counter("margay_groups_abandoned_total", "Temporary groups deleted because they had no consumer, once for each shard."),
		ticks:          on.Counter("margay_schedule_ticks_total", "Ticks that schedules have pushed."),
		lasts:          on.Counter("margay_last_records_published_total", "Last wills published after a lost connection."),
		expiredKeys:    on.Counter("margay_keys_expired_total", "Keys whose time to live has ended, and whose tombstone was appended."),
		relocated:      on.Counter("margay_carried_records_total", "Live records relocated by compaction."),
		moves:          on.Counters("margay_log_start_moves_total", "Times the start of a log advanced, by cause.", "cause", causes...),
		deletedRecords: on.Counters("margay_log_start_records_total", "Records deleted from the start of a log, by cause.", "cause", causes...),
	}
}

func (m *Metrics) moved(v shard.Move) {
	m.moves[v.Cause].Inc()
	m.deletedRecords[v.Cause].Add(float64(v.Records))
}

// did counts the expiries, last wills and ticks of one step.
func (m *Metrics) did(eff *shard.Effects) {
	m.expired.Add(float64(eff.CursorsExpired))
	m.lasts.Add(float64(eff.LastsPublished))
	m.ticks.Add(float64(eff.Ticks))
	m.expiredKeys.Add(float64(eff.Expired))
	m.abandoned.Add(float64(len(eff.Abandoned)))
}

// queued returns the total size of the shards' inboxes.
func queued(shards []*Shard) (requests, bytes int) {
	for _, s := range shards {
		n, size := s.inbox.size()
		requests, bytes = requests+n, bytes+size
	}
	return requests, bytes
}

// remembered counts the cursors and last wills of the shards.
func remembered(shards []*Shard) (cursors, lasts int) {
	for _, s := range shards {
		v := s.View()
		cursors += v.Cursors
		lasts += v.Lasts
	}
	return cursors, lasts
}
