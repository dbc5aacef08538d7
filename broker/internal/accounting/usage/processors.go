// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// nameProcessors reports the cursors of processors as those processors, and not as subscriptions.
func nameProcessors(consumers []brokerapi.ConsumerUsage) {
	for i := range consumers {
		c := &consumers[i]
		if name, found := strings.CutPrefix(c.Name, control.ProcessorCursorPrefix); found && c.Kind == control.ConsumerSubscription {
			c.Kind, c.Name = control.ConsumerProcessor, name
		}
	}
}

// processorGauge is a metric of the processors whose state a broker leads.
type processorGauge struct {
	desc *prometheus.Desc
	of   func(*brokerapi.ProcessorUsage) int
}

func newProcessorGauges() []processorGauge {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help+" The log is the cache with its state. Sum over all brokers.", []string{"log", "processor"}, nil)
	}
	return []processorGauge{
		{
			desc("margay_processor_blocked_shards", "Shards of its input in which a processor is blocked."),
			func(p *brokerapi.ProcessorUsage) int { return len(p.Blocked) },
		},
		{
			desc("margay_processor_members", "Running instances of a processor."),
			func(p *brokerapi.ProcessorUsage) int { return p.Members },
		},
	}
}

// collect exports the gauge of the given processors, by the full name of their cache.
func (g processorGauge) collect(to chan<- prometheus.Metric, caches map[string][]*brokerapi.ProcessorUsage) {
	sums := gauge{}
	for cache, parts := range caches {
		for _, p := range parts {
			sums[series{cache, p.Name}] += float64(g.of(p))
		}
	}
	for s, n := range sums.largest(namedSeries) {
		to <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, n, s[:]...)
	}
}
