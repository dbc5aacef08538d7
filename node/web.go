// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// routes returns the node's HTTP handler. It serves probes and metrics, and passes all other
// requests to the control plane.
func (n *node) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", n.readyz)
	mux.Handle("GET /metrics", n.scrapable(promhttp.HandlerFor(prometheus.Gatherers{n.registry, n.perLog}, promhttp.HandlerOpts{})))
	n.profiles(mux)
	mux.Handle("/", n.front.Handler)
	return n.keepKeyPaths(mux)
}

// settled delays the response to a catalog change until the broker has applied it, so that a client
// can publish to a stream right after creating it.
func (n *node) settled(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w = &settledWriter{ResponseWriter: w, ctx: r.Context(), node: n}
		}
		next.ServeHTTP(w, r)
	})
}

// settleWithin bounds the wait: the change is stored whether or not the broker has caught up.
const settleWithin = 5 * time.Second

func (n *node) awaitApplied(ctx context.Context, version uint64) {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	_ = n.broker.WaitApplied(ctx, version) // the change is stored either way
}

type settledWriter struct {
	http.ResponseWriter
	ctx   context.Context //nolint:containedctx // the request's, for as long as it is answered
	node  *node
	wrote bool
}

func (w *settledWriter) WriteHeader(status int) {
	if !w.wrote {
		w.wrote = true
		version, err := strconv.ParseUint(strings.Trim(w.Header().Get("ETag"), `"`), 10, 64) // the catalog version of the change
		if err == nil && status < 300 {
			w.node.awaitApplied(w.ctx, version)
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *settledWriter) Write(p []byte) (int, error) {
	if !w.wrote {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *settledWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// authenticated admits operators.
func (n *node) authenticated(next http.Handler) http.Handler {
	return n.guard("an operator's token", (*token.Claims).Operator, next)
}

// scrapable admits metrics keys, and tokens that may read the metrics.
func (n *node) scrapable(next http.Handler) http.Handler {
	guarded := n.guard("a metrics key or an operator's token", (*token.Claims).MayScrape, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, ok := control.BearerToken(r.Header.Get("Authorization"))
		if ok && n.broker.Access().IsScraper(key, n.cfg.Wall()) {
			next.ServeHTTP(w, r)
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// guard admits the tokens that allowed accepts. It gives each request an id, as the control plane does.
func (n *node) guard(required string, allowed func(*token.Claims) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := randomHex(8)
		w.Header().Set("X-Request-Id", id)
		log := n.cfg.Logger.With("request", id, "method", r.Method, "path", r.URL.EscapedPath(), "peer", r.RemoteAddr)
		tok, ok := control.BearerToken(r.Header.Get("Authorization"))
		if ok {
			if claims, err := n.broker.Verify(tok); err == nil && allowed(claims) {
				log.Debug("request", "subject", claims.Subject)
				next.ServeHTTP(w, r)
				return
			}
		}
		log.Debug("request", "status", http.StatusUnauthorized)
		w.Header().Set("WWW-Authenticate", `Bearer realm="margay"`)
		writeProblem(w, code.New(code.Unauthenticated, "%s is required", required), id)
	})
}

func writeProblem(w http.ResponseWriter, why *code.Error, requestID string) {
	p := control.NewProblem(why, requestID)
	w.Header().Set("Content-Type", control.ProblemType)
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // the caller has gone
}

func (n *node) readyz(w http.ResponseWriter, _ *http.Request) {
	checks := n.checks(n.broker.Report())
	status := http.StatusOK
	if verdict(checks) == control.Unhealthy {
		status = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"ready": status == http.StatusOK, "checks": checks}) // the prober has gone
}

// NewRegistry returns a registry with the runtime, process and build metrics of a Margay server.
func NewRegistry(version string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	info := prometheus.NewGauge(prometheus.GaugeOpts{Name: "margay_build_info", Help: "Always 1, labelled with the version.", ConstLabels: prometheus.Labels{"version": version}})
	info.Set(1)
	r.MustRegister(info)
	return r
}

func registerTransport(r *prometheus.Registry, counted map[string]*session.Stats) {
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
