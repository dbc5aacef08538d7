// SPDX-License-Identifier: Apache-2.0

// Package web serves a node's HTTP port: probes, metrics and profiles, and the [Guard] that checks
// their tokens.
package web

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"margay.dev/broker"
	"margay.dev/internal/httpserver"
	"margay.dev/node/internal/randomid"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// NewServer returns the server of a node's HTTP port.
func NewServer(routes http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           routes,
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       httpserver.ReadTimeout,
		WriteTimeout:      httpserver.WriteTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    httpserver.MaxHeaderBytes,
		ErrorLog:          httpserver.ErrorLog(log),
		HTTP2:             &http.HTTP2Config{WriteByteTimeout: 30 * time.Second},
	}
}

// Routes returns a node's HTTP handler. It serves probes, metrics and profiles, and passes all other
// requests to api.
func Routes(g *Guard, readyz http.HandlerFunc, gatherer prometheus.Gatherer, api http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", readyz)
	mux.Handle("GET /metrics", g.scrapers(promhttp.HandlerFor(gatherer, promhttp.HandlerOpts{})))
	AddProfiles(mux, g)
	mux.Handle("/", api)
	return keepKeyPaths(mux, api)
}

// ReportPlainURL adds [control.LocalHeader] to the responses of /livez. A browser needs no certificate at url.
func ReportPlainURL(next http.Handler, url string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" {
			w.Header().Set(control.LocalHeader, url)
		}
		next.ServeHTTP(w, r)
	})
}

// keepKeyPaths sends requests for cache keys past mux, which would redirect those that contain "//"
// or "/../" to other keys.
func keepKeyPaths(mux, api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, rest, _ := strings.Cut(r.URL.Path, "/caches/"); strings.Contains(rest, "/keys/") {
			api.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// Guard admits requests by their bearer tokens.
type Guard struct {
	// Broker returns the verifier of tokens. It is first called for a request, so routes can be built
	// before the broker exists.
	Broker func() *broker.Broker
	Logger *slog.Logger
	Wall   func() time.Time
}

// Operators admits operators.
func (g *Guard) Operators(next http.Handler) http.Handler {
	return g.admit("an operator's token", (*token.Claims).Operator, next)
}

// scrapers admits metrics keys, and tokens that may read the metrics.
func (g *Guard) scrapers(next http.Handler) http.Handler {
	guarded := g.admit("a metrics key or an operator's token", (*token.Claims).MayScrape, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, ok := control.BearerToken(r.Header.Get("Authorization"))
		if ok && g.Broker().Access().IsScraper(key, g.Wall()) {
			next.ServeHTTP(w, r)
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// admit admits the tokens that allowed accepts. It gives each request an id, as the control plane does.
func (g *Guard) admit(required string, allowed func(*token.Claims) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := randomid.Hex(8)
		w.Header().Set("X-Request-Id", id)
		log := g.Logger.With("request", id, "method", r.Method, "path", r.URL.EscapedPath(), "peer", r.RemoteAddr)
		tok, ok := control.BearerToken(r.Header.Get("Authorization"))
		if ok {
			if claims, err := g.Broker().Verify(tok); err == nil && allowed(claims) {
				log.Debug("request", "subject", claims.Subject)
				next.ServeHTTP(w, r)
				return
			}
		}
		log.Debug("request", "status", http.StatusUnauthorized)
		w.Header().Set("WWW-Authenticate", `Bearer realm="margay"`)
		WriteProblem(w, code.New(code.Unauthenticated, "%s is required", required), id)
	})
}

// WriteProblem responds with an error in the control plane's format. requestID may be empty.
func WriteProblem(w http.ResponseWriter, why *code.Error, requestID string) {
	p := control.NewProblem(why, requestID)
	w.Header().Set("Content-Type", control.ProblemType)
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // the caller has gone
}

// transientKey marks the context of a connection that must end after its first response.
type transientKey struct{}

// LimitKeepAlive calls hold for each new connection of s, and release when it ends. If mayKeep is false,
// the connection is closed after its response, so a caller that leaks connections uses no memory.
// Nothing is refused, because probes and operators use the same port.
func LimitKeepAlive(s *http.Server, hold func() (release func(), mayKeep bool)) {
	var releases sync.Map // of func(), by net.Conn
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		release, mayKeep := hold()
		releases.Store(c, release)
		if mayKeep {
			return ctx
		}
		return context.WithValue(ctx, transientKey{}, true)
	}
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if state != http.StateClosed && state != http.StateHijacked {
			return
		}
		if release, ok := releases.LoadAndDelete(c); ok {
			release.(func())()
		}
	}
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(transientKey{}) != nil {
			w.Header().Set("Connection", "close") // HTTP/2 sends GOAWAY instead
		}
		next.ServeHTTP(w, r)
	})
}
