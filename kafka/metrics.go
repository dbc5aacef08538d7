// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics covers what the broker's own metrics cannot see.
type metrics struct {
	connections      prometheus.Gauge
	sessions         prometheus.Gauge
	requests, closed *prometheus.CounterVec
	converted        *prometheus.CounterVec
	skipped          prometheus.Counter
}

// newMetrics registers the metrics, unless r is nil.
func newMetrics(r prometheus.Registerer) *metrics {
	f := promauto.With(r)
	return &metrics{
		connections: f.NewGauge(prometheus.GaugeOpts{Name: "margay_kafka_connections", Help: "Open Kafka connections."}),
		sessions:    f.NewGauge(prometheus.GaugeOpts{Name: "margay_kafka_fetch_sessions", Help: "Open Kafka fetch sessions."}),
		requests: f.NewCounterVec(prometheus.CounterOpts{
			Name: "margay_kafka_requests_total", Help: "Kafka requests received.",
		}, []string{"request"}),
		closed: f.NewCounterVec(prometheus.CounterOpts{
			Name: "margay_kafka_connections_refused_total", Help: "Kafka connections closed because of a limit, a failed login or a bad request.",
		}, []string{"reason"}),
		converted: f.NewCounterVec(prometheus.CounterOpts{
			Name: "margay_kafka_converted_batches_total", Help: "Batches decompressed or compressed for Kafka consumers. With cache=hit, another fetch had done the work. With cache=original, the producer's bytes were sent.",
		}, []string{"codec", "cache"}),
		skipped: f.NewCounter(prometheus.CounterOpts{
			Name: "margay_kafka_skipped_offsets_total", Help: "Lost or unreadable offsets that Kafka consumers passed.",
		}),
	}
}
