// SPDX-License-Identifier: Apache-2.0

// Package metrics registers the metrics of a server's process and of its transports.
package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"margay.dev/wire/session"
)

// NewRegistry returns a registry with the runtime, process and build metrics of a Margay server.
func NewRegistry(version string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "margay_build_info",
		Help:        "Always 1, labelled with the version.",
		ConstLabels: prometheus.Labels{"version": version},
	})
	info.Set(1)
	r.MustRegister(info)
	return r
}

// RegisterTransports exports the counters of each transport, labelled with its name.
func RegisterTransports(r *prometheus.Registry, counted map[string]*session.Stats) {
	for transport, s := range counted {
		registerStats(prometheus.WrapRegistererWith(prometheus.Labels{"transport": transport}, r), s)
	}
}

func registerStats(r prometheus.Registerer, s *session.Stats) {
	gauge := func(name, help string, v func() int64) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(v()) }))
	}
	counter := func(name, help string, v func() uint64) {
		r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(v()) }))
	}
	gauge("margay_transport_connections", "Transport connections open.", s.OpenConns.Load)
	gauge("margay_transport_lanes", "Lanes open.", s.OpenLanes.Load)
	gauge("margay_transport_outbound_bytes", "Bytes of responses queued on lanes.", s.Outbound.Load)
	counter("margay_transport_in_bytes_total", "Frame bytes received.", s.BytesIn.Load)
	counter("margay_transport_out_bytes_total", "Frame bytes sent.", s.BytesOut.Load)
	counter("margay_transport_refused_total", "Connections refused over a limit.", s.RefusedConns.Load)
	counter("margay_transport_failed_handshakes_total", "Incoming connections that either side refused in the TLS handshake.", s.FailedHandshakes.Load)
	counter("margay_transport_packets_sent_total", "QUIC packets sent, including resends. Always 0 for TLS.", s.PacketsSent.Load)
	counter("margay_transport_packets_lost_total", "QUIC packets that this node sent and declared lost. Always 0 for TLS.", s.PacketsLost.Load)
}
