// SPDX-License-Identifier: Apache-2.0

// Package registry serves Confluent's Schema Registry API from a broker. Each Margay namespace has its own subjects
// and ids, and a login selects one. The state is in the cache [control.SchemasLog], so any number of brokers can
// serve it, and none of them is a primary.
//
// This package checks logins and grants, parses schemas, and speaks HTTP. Package state makes the decisions, and
// package store keeps and mirrors their results.
//
// This package is not an API: it changes freely between releases.
package registry

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"margay.dev/internal/audit"
	"margay.dev/schemas/registry/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// DefaultMemory is the default for [Config.Memory].
const DefaultMemory = 256 << 20

const (
	// requestTimeout is below the read timeout of Confluent's clients.
	requestTimeout = 10 * time.Second
	// bodyBudget bounds the memory of the bodies that are not small.
	bodyBudget = 64 << 20
	// bufferShare is the divisor of [Config.ProcessMemory] that lowers bodyBudget and parsedBudget.
	bufferShare = 32
	// The pause between attempts to create the cache doubles from minCreateRetry to maxCreateRetry.
	minCreateRetry, maxCreateRetry = 100 * time.Millisecond, 5 * time.Second
	createTimeout                  = 30 * time.Second
)

// Broker is what a [Server] needs from its node. Its methods must be safe for concurrent use.
type Broker interface {
	// Locate returns what the broker's routes say about the cache, and a channel that is closed when they change.
	Locate() (_ Location, changed <-chan struct{})
	// Connect opens a native connection to a broker, which may be this one. The token may read and write the cache.
	Connect(ctx context.Context, broker string) (_ session.Conn, token string, _ error)
	// CreateCache asks the control plane to create the cache, unless it exists.
	CreateCache(ctx context.Context) error
	// Login returns the claims of an API key or a token, which a client at host has sent. If that is not valid, the
	// error is [code.Unauthenticated].
	Login(ctx context.Context, secret, host string) (*token.Claims, error)
	// IsCache reports whether the log with a full name exists and is a cache.
	IsCache(log string) bool
}

// Location is the route of the registry's cache. Its zero value means that the cache does not exist.
type Location struct {
	Log        batch.LogID
	Leader     string // the broker's name; empty if there is none
	Generation uint64
}

// Config configures a [Server]. Only Broker is required.
type Config struct {
	Broker Broker
	// Dev gives requests without a login full access to default/default.
	Dev bool
	// Cluster is the id that GET /v1/metadata/id reports.
	Cluster string
	// Limits are the brokers' limits on batches.
	Limits batch.Limits
	// Memory bounds the mirrors of namespaces, in bytes of stored schemas. The default is [DefaultMemory].
	Memory int64
	// ProcessMemory is the process's limit in bytes, of which parsed schemas and requests' bodies each get a share. A
	// schema whose parse may take more than a quarter is refused. If it is zero, there is no limit.
	ProcessMemory int64
	// Audit, if set, records each deletion and each change of settings. It is a pointer so that Config stays
	// comparable.
	Audit      *audit.Recorder
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Server is the [http.Handler] of a registry. It serves only while [Server.Run] runs.
type Server struct {
	cfg     Config
	link    *store.Link
	store   *store.Store
	mux     *http.ServeMux
	metrics *metrics
	parsed  parsedSchemas

	bodies  *semaphore.Weighted // bytes of the requests in flight
	memory  parseMemory
	parsing chan struct{} // a semaphore, so that schemas leave CPU for records

	createFailure atomic.Pointer[code.Error] // why the last attempt to create the cache failed
}

// New returns a server. The caller must call [Server.Run].
func New(cfg Config) *Server {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Audit = cmp.Or(cfg.Audit, new(audit.Recorder))
	s := &Server{cfg: cfg, memory: newParseMemory(cfg.ProcessMemory), parsing: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)/2))}
	bodies := int64(bodyBudget)
	s.parsed.budget = parsedBudget
	if limit := cfg.ProcessMemory; limit > 0 {
		bodies = max(min(bodies, limit/bufferShare), maxBody)
		s.parsed.budget, s.parsed.strict = int(min(parsedBudget, limit/bufferShare)), true
	}
	s.bodies = semaphore.NewWeighted(bodies)
	s.link = store.NewLink(s.locate, cfg.Broker.Connect, cfg.Limits)
	s.store = store.New(s.link, cmp.Or(s.cfg.Memory, DefaultMemory))
	s.metrics = newMetrics(s.cfg.Registerer, s.store)
	s.mux = s.newMux()
	return s
}

// Run has the cache created, and follows its leader until ctx ends. It then ends the server's connection and
// goroutines, and later requests fail. The broker must be ready.
func (s *Server) Run(ctx context.Context) {
	defer s.store.Close()
	defer s.link.Close()
	s.createCache(ctx)
	for ctx.Err() == nil {
		_, changed := s.cfg.Broker.Locate()
		s.link.Reroute()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// createCache returns once the broker knows the cache, or ctx has ended.
func (s *Server) createCache(ctx context.Context) {
	reported := ""
	backoff := wait.Backoff{First: minCreateRetry, Max: maxCreateRetry}
	for ctx.Err() == nil {
		if at, _ := s.cfg.Broker.Locate(); at != (Location{}) {
			return
		}
		timed, cancel := context.WithTimeout(ctx, createTimeout)
		failure := code.From(s.cfg.Broker.CreateCache(timed))
		cancel()
		s.createFailure.Store(failure)
		pause := backoff.Next()
		// The first attempts fail while the other brokers of a new cluster start.
		if failure != nil && pause == maxCreateRetry && ctx.Err() == nil && failure.Message != reported {
			reported = failure.Message
			s.cfg.Logger.Warn("cannot create the schema registry's cache; retrying", "error", failure)
		}
		wait.Sleep(ctx, pause) // the loop checks ctx
	}
}

func (s *Server) locate() (store.Route, error) {
	at, _ := s.cfg.Broker.Locate()
	switch failure := s.createFailure.Load(); {
	case at == Location{} && failure != nil:
		return store.Route{}, code.New(code.Unavailable, "create %s: %s", control.SchemasLog, failure.Message)
	case at == Location{}:
		return store.Route{}, code.New(code.Unavailable, "%s has not been created yet", control.SchemasLog)
	case at.Leader == "":
		return store.Route{}, code.New(code.Unavailable, "%s has no leader", control.SchemasLog)
	}
	return store.Route{Log: at.Log, Generation: at.Generation, Leader: at.Leader}, nil
}
