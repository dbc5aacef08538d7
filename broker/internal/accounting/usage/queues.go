// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// queueGauge is a metric of the messages that no group of a queue selects.
type queueGauge struct {
	desc *prometheus.Desc
	of   func(*brokerapi.ShardUsage) int64
}

func newQueueGauges() []queueGauge {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, []string{"log"}, nil) }
	return []queueGauge{
		{
			desc("margay_queue_unmatched", "Messages that a queue keeps because the filter of no group selects them."),
			func(u *brokerapi.ShardUsage) int64 { return u.Unmatched },
		},
		{
			desc("margay_queue_dropped", "Messages that a queue has dropped since its creation because no group selected them, in the shards that this broker leads."),
			func(u *brokerapi.ShardUsage) int64 { return u.Dropped },
		},
		{
			desc("margay_queue_recounting_shards", "Shards whose part of margay_queue_unmatched is an estimate, which may be too low or too high."),
			recounting,
		},
		{
			desc("margay_queue_without_group", "Messages that a queue keeps in shards that have no group."),
			withoutGroup,
		},
	}
}

func countGroups(u *brokerapi.ShardUsage) (n int) {
	for _, c := range u.Consumers {
		if c.Kind == control.ConsumerGroup {
			n++
		}
	}
	return n
}

func withoutGroup(u *brokerapi.ShardUsage) int64 {
	if u.Truncated || countGroups(u) > 0 {
		return 0
	}
	return u.Depth
}

func recounting(u *brokerapi.ShardUsage) int64 {
	if u.Recounting {
		return 1
	}
	return 0
}

// collect exports the gauge of the given queues, by full name.
func (q queueGauge) collect(to chan<- prometheus.Metric, queues map[string][]*brokerapi.ShardUsage) {
	sums := gauge{}
	for name, shards := range queues {
		for _, u := range shards {
			sums[series{name}] += float64(q.of(u))
		}
	}
	for s, n := range sums.largest(namedSeries) {
		to <- prometheus.MustNewConstMetric(q.desc, prometheus.GaugeValue, n, s[0])
	}
}
