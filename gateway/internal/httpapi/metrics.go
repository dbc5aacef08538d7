// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	requests *prometheus.CounterVec
	stalled  prometheus.Counter
	shed     prometheus.Counter
}

func newMetrics(g *Gateway) metrics {
	f := promauto.With(g.cfg.Registerer)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_gateway_clients", Help: "Pooled clients.",
	}, func() float64 { return float64(g.pool.size()) })
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_gateway_readers", Help: "Open tails, watches, pages and receives.",
	}, func() float64 { return float64(len(g.readers)) })
	return metrics{
		requests: f.NewCounterVec(prometheus.CounterOpts{
			Name: "margay_gateway_requests_total", Help: "Finished requests.",
		}, []string{"operation", "status"}),
		shed: f.NewCounter(prometheus.CounterOpts{
			Name: "margay_gateway_shed_readers_total", Help: "Readers that were ended to free memory.",
		}),
		stalled: f.NewCounter(prometheus.CounterOpts{
			Name: "margay_gateway_stalled_readers_total", Help: "Tails closed because they were not read.",
		}),
	}
}
