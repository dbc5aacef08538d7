// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/internal/httpserver"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

const (
	scrapeTimeout = 10 * time.Second
	// keysMaxAge limits how often callers, who may have no key, make the standby read its catalog.
	keysMaxAge = time.Second
)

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

// scraperGuard admits the metrics keys in the standby's copy of the catalog. It does not ask the primary,
// because the metrics matter most while that is down.
type scraperGuard struct {
	fsys vfs.FS
	dir  string
	next http.Handler

	mu     sync.Mutex
	keys   *brokerapi.Access // nil if the catalog could not be read
	readAt time.Time
}

func (g *scraperGuard) currentKeys() *brokerapi.Access {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.readAt) < keysMaxAge {
		return g.keys
	}
	g.keys = nil
	// A new standby has no catalog yet, and reports a damaged one itself. Either way no key is valid.
	if s, err := Read(g.fsys, g.dir); err == nil {
		g.keys, _ = controlplane.ExportedScrapers(&s.Catalog) // Read has decoded the same rows
	}
	g.readAt = time.Now()
	return g.keys
}

func (g *scraperGuard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, ok := control.BearerToken(r.Header.Get("Authorization"))
	if !ok || !g.currentKeys().IsScraper(key, time.Now()) {
		w.Header().Set("WWW-Authenticate", `Bearer realm="margay"`)
		http.Error(w, "a metrics key of the primary is required: see `margay key create NAME --grant metrics`", http.StatusUnauthorized)
		return
	}
	g.next.ServeHTTP(w, r)
}

// ServeMetrics adds the metrics of the standby in dir to a registry, and serves that until stop is called. If
// secure is nil, it serves plain HTTP.
func ServeMetrics(
	ctx context.Context, address string, secure *tls.Config, fsys vfs.FS, dir string, registry *prometheus.Registry, log *slog.Logger,
) (stop func(), _ error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	scheme := "http://"
	if secure != nil {
		l, scheme = tls.NewListener(l, secure), "https://"
	}
	registry.MustRegister(&collector{
		fsys:    fsys,
		dir:     dir,
		lag:     prometheus.NewDesc("margay_standby_lag_seconds", "How far the durable copy is behind the primary.", nil, nil),
		shards:  prometheus.NewDesc("margay_standby_shards", "Shards that the standby is to copy.", nil, nil),
		copying: prometheus.NewDesc("margay_standby_copying_shards", "Shards without a complete copy.", nil, nil),
		stopped: prometheus.NewDesc("margay_standby_stopped_shards", "Shards that wait for an operator.", nil, nil),
	})
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", &scraperGuard{fsys: fsys, dir: dir, next: metrics})
	server := &http.Server{Handler: mux, ReadTimeout: scrapeTimeout, WriteTimeout: scrapeTimeout, ErrorLog: httpserver.ErrorLog(log)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // it ends with Close
	log.Info("serving metrics", "url", scheme+l.Addr().String()+"/metrics")
	return func() {
		_ = server.Close() // a scrape in flight is abandoned
		serving.Wait()
	}, nil
}
