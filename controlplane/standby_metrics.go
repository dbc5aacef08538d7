// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/wire/control"
)

// StandbyMetrics returns the collector for the standbys' reports and the read-only mode.
func (s *Server) StandbyMetrics() prometheus.Collector { return standbyMetrics(s.brokers, s.cfg.Wall) }

func standbyMetrics(c *coordinator.Coordinator, wall func() time.Time) collector {
	return func(to chan<- prometheus.Metric) {
		emit := func(name, help string, v float64, labels prometheus.Labels) {
			to <- prometheus.MustNewConstMetric(prometheus.NewDesc("margay_controlplane_"+name, help, nil, labels), prometheus.GaugeValue, v)
		}
		var status control.Status
		c.DescribeSite(&status, wall())
		emit("read_only", "1 if an operator has made the site read-only.", oneIf(status.ReadOnly != nil), nil)
		for _, s := range status.Standbys {
			stopped := s.Stopped
			if s.Fault != "" {
				stopped = max(s.Shards, 1)
			}
			standby := prometheus.Labels{"standby": s.Name}
			emit("standby_up", "1 if the standby has reported within a minute.", oneIf(s.State != control.StandbySilent), standby)
			emit("standby_lag_seconds", "How far the standby is behind, including any silence.", s.LagSeconds, standby)
			emit("standby_stopped_shards", "Shards that the standby no longer follows.", float64(stopped), standby)
		}
	}
}
