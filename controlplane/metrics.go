// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/wire/control"
)

// collector computes its metrics on each scrape. It describes none, because brokers come and go.
type collector func(chan<- prometheus.Metric)

func (collector) Describe(chan<- *prometheus.Desc)      {}
func (c collector) Collect(to chan<- prometheus.Metric) { c(to) }

func (in *instance) registry(ctx context.Context, c *coordinator.Coordinator, status func() control.Status) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.MustRegister(collector(func(to chan<- prometheus.Metric) {
		const counter, gauge = prometheus.CounterValue, prometheus.GaugeValue
		emit := func(kind prometheus.ValueType, name, help string, v float64, labels prometheus.Labels) {
			to <- prometheus.MustNewConstMetric(prometheus.NewDesc("margay_controlplane_"+name, help, nil, labels), kind, v)
		}
		emit(counter, "elections_opened_total", "Elections that this instance recorded or opened.", float64(c.Opened.Load()), nil)
		emit(counter, "elections_decided_total", "New leaders that this instance recorded or named.", float64(c.Elected.Load()), nil)
		emit(counter, "write_conflicts_total", "Commits rejected because another instance came first.", float64(in.store.Conflicts()), nil)
		emit(gauge, "catalog_version", "Version of the catalog.", float64(in.store.Head().Version), nil)
		emit(gauge, "catalog_writable", "1 if the catalog accepts writes.", oneIf(in.front.check().OK), nil)
		emit(gauge, "certificate_expiry_timestamp_seconds", "When the certificate expires.", float64(in.cert.Expires().Unix()), nil)
		emit(counter, "moves_completed_total", "Moves completed by this instance.", float64(c.Moved.Load()), nil)
		emit(counter, "forced_promotions_total", "Promotions forced by this instance.", float64(c.Forced.Load()), nil)
		moves := map[string]float64{control.MoveRunning: 0, control.MovePending: 0}
		for _, m := range c.Moves(ctx) {
			moves[m.State]++
		}
		for state, n := range moves {
			emit(gauge, "moves", "Moves by state.", n, prometheus.Labels{"state": state})
		}
		s := status()
		for _, state := range coordinator.ShardStates() {
			emit(gauge, "shards", "Shards by state.", float64(s.Shards.States[state]), prometheus.Labels{"state": state})
		}
		for _, n := range s.Nodes {
			node := prometheus.Labels{"node": n.Name}
			emit(gauge, "broker_up", "1 if the broker has a recent heartbeat.", oneIf(n.State == control.NodeUp), node)
			emit(gauge, "broker_leads", "Shards that the broker leads.", float64(n.Leads), node)
			emit(gauge, "broker_copies", "Shards that the broker holds a copy of.", float64(n.Copies), node)
			emit(gauge, "broker_clock_skew_seconds", "How far the broker's clock is ahead.", float64(n.ClockSkewMS)/1000, node)
		}
	}))
	return r
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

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
