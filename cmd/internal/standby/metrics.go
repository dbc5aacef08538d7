// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"margay.dev/storage/vfs"
	"margay.dev/wire/httpserver"
)

const scrapeTimeout = 10 * time.Second

// collector reads the directory at each scrape, so that the lag also rises if the standby hangs.
type collector struct {
	fsys                          vfs.FS
	dir                           string
	lag, shards, copying, stopped *prometheus.Desc
}

func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.lag, c.shards, c.copying, c.stopped} {
		out <- d
	}
}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	s, err := Read(c.fsys, c.dir)
	if err != nil {
		out <- prometheus.NewInvalidMetric(c.lag, err)
		return
	}
	r := s.Report(time.Now())
	out <- prometheus.MustNewConstMetric(c.lag, prometheus.GaugeValue, r.LagSeconds)
	out <- prometheus.MustNewConstMetric(c.shards, prometheus.GaugeValue, float64(r.Shards))
	out <- prometheus.MustNewConstMetric(c.copying, prometheus.GaugeValue, float64(r.Copying))
	out <- prometheus.MustNewConstMetric(c.stopped, prometheus.GaugeValue, float64(r.Stopped))
}

// ServeMetrics adds the metrics of the standby in dir to a registry, and serves that until stop is called.
func ServeMetrics(
	ctx context.Context, address string, fsys vfs.FS, dir string, registry *prometheus.Registry, log *slog.Logger,
) (stop func(), _ error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	registry.MustRegister(&collector{
		fsys:    fsys,
		dir:     dir,
		lag:     prometheus.NewDesc("margay_standby_lag_seconds", "How far the durable copy is behind the primary.", nil, nil),
		shards:  prometheus.NewDesc("margay_standby_shards", "Shards that the standby is to copy.", nil, nil),
		copying: prometheus.NewDesc("margay_standby_copying_shards", "Shards without a complete copy.", nil, nil),
		stopped: prometheus.NewDesc("margay_standby_stopped_shards", "Shards that wait for an operator.", nil, nil),
	})
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	server := &http.Server{Handler: mux, ReadTimeout: scrapeTimeout, WriteTimeout: scrapeTimeout, ErrorLog: httpserver.ErrorLog(log)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // it ends with Close
	log.Info("serving metrics", "url", "http://"+l.Addr().String()+"/metrics")
	return func() {
		_ = server.Close() // a scrape in flight is abandoned
		serving.Wait()
	}, nil
}
