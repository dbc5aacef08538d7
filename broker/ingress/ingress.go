// SPDX-License-Identifier: Apache-2.0

// Package ingress serves client connections. It authenticates them, checks each request against the
// token's grants, and passes it to the shard named by the routing table. In a cluster it also
// pushes route changes to clients, and forwards the publishes of clients that cannot route.
//
// This package is not an API: it changes freely between releases.
package ingress

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"margay.dev/broker/cache"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/memory"
	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/broker/stream"
	"margay.dev/internal/audit"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Verifier checks a token offline.
type Verifier interface {
	Verify(token string) (*token.Claims, error)
}

// Defaults of Config.
const (
	DefaultConnections        = 10_000
	DefaultSubscriptions      = 4096
	DefaultInFlight           = 128 << 20
	DefaultInFlightConnection = 64 << 20
	DefaultAuthTimeout        = 10 * time.Second
)

// Config configures a [Server]. Zero limits take their defaults.
type Config struct {
	Node, Cluster string
	Table         *router.Table
	Verifier      Verifier
	Sessions      *host.Sessions
	Host          *host.Host    // serves the copies of followers; may be nil
	Peers         *Peers        // nil on a single node
	Memory        *memory.Guard // nil for no limit
	Quotas        *quota.Set    // nil for none
	Wall          func() time.Time
	Logger        *slog.Logger
	Registerer    prometheus.Registerer

	KeepAlive, Idle    time.Duration // the listener's settings, reported to clients; default 3 s and 30 s
	AuthTimeout        time.Duration // from connect to a valid token; default 10 s
	MaxConnections     int           // default 10,000
	MaxPerAddress      int           // connections from one address; default unlimited
	MaxFrame           int           // bytes of a frame's body; default and at most wire.MaxFrame
	Batch              batch.Limits  // limits on producers' batches
	InFlightConnection int64         // bytes of pending publishes per connection; default 64 MiB
	InFlightBroker     int64         // bytes of pending publishes in total; default 128 MiB
	MaxSubscriptions   int           // per connection; default 4,096

	// KafkaEnabled makes the first request by key search a log for keys that Kafka producers misplaced
	// without a Scatter. It also lets Kafka producers exceed the default limits of keys and headers.
	KafkaEnabled bool
	// GuardWrites, if set, checks the writes to shards in which other transactions are unfinished.
	GuardWrites WriteGuard
	// Audit, if set, records each destructive request before it runs.
	Audit audit.Recorder
}

// Server serves listeners.
type Server struct {
	cfg      Config
	log      *slog.Logger
	inflight *semaphore.Weighted
	held     atomic.Int64 // bytes currently taken from inflight
	partial  *partialBodies
	metrics  *metrics
	brokers  atomic.Pointer[[]string]
	holders  stream.Holders
	readers  readers
	lists    chan struct{} // limits concurrent large reads
	draining chan struct{} // closed when the node shuts down

	readAhead cache.Lists
	surveys   surveys
	growth    growthWaiters
	followers *followers
	listener  atomic.Pointer[ListenerHandler]

	lastOutage atomic.Pointer[time.Time] // when the control plane was last found unreachable

	ids        *connIDs
	logSampler sampler

	mu    sync.Mutex
	conns map[*conn]struct{}
	from  map[netip.Addr]int // connections by address
	wg    sync.WaitGroup

	entered int         // connections that have passed [Server.enter]; guarded by mu
	reserve []reservist // oldest first; guarded by mu

	refusesOlder atomic.Bool // see [Server.RequireFormat]

	copyReads atomic.Int32 // ReadCopy requests in progress
}

// New creates a server.
func New(cfg Config) *Server {
	def := func(v *int64, d int64) {
		if *v <= 0 {
			*v = d
		}
	}
	if cfg.AuthTimeout <= 0 {
		cfg.AuthTimeout = DefaultAuthTimeout
	}
	if cfg.KeepAlive <= 0 {
		cfg.KeepAlive = 3 * time.Second
	}
	if cfg.Idle <= 0 {
		cfg.Idle = 30 * time.Second
	}
	if cfg.MaxConnections <= 0 {
		cfg.MaxConnections = DefaultConnections
	}
	if cfg.MaxSubscriptions <= 0 {
		cfg.MaxSubscriptions = DefaultSubscriptions
	}
	def(&cfg.InFlightConnection, DefaultInFlightConnection)
	def(&cfg.InFlightBroker, DefaultInFlight)
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.Sessions == nil {
		cfg.Sessions = &host.Sessions{}
	}
	if cfg.Quotas == nil {
		cfg.Quotas = quota.NewSet(nil)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxFrame <= 0 {
		cfg.MaxFrame = wire.MaxFrame
	}
	s := &Server{
		cfg: cfg, log: cfg.Logger, inflight: semaphore.NewWeighted(cfg.InFlightBroker),
		partial: newPartialBodies(cfg.InFlightBroker),
		conns:   map[*conn]struct{}{}, from: map[netip.Addr]int{}, draining: make(chan struct{}),
		ids: newConnIDs(), lists: make(chan struct{}, allLists),
	}
	s.metrics = newMetrics(s)
	s.followers = newFollowers(s)
	return s
}

// Serve accepts connections until ctx ends or a listener fails. It then ends the subscriptions with
// their resume positions, waiting up to grace, and calls settle to complete the accepted requests.
// Finally it sends their responses, closes the connections and waits for its goroutines.
func (s *Server) Serve(ctx context.Context, ls []session.Listener, grace time.Duration, settle func()) error {
	// Shards move to other brokers during the drain, so routes are pushed until it has ended.
	pushing, stopPushing := context.WithCancel(context.WithoutCancel(ctx))
	var pusher sync.WaitGroup
	pusher.Go(func() { s.followers.run(pushing) })
	defer pusher.Wait()
	defer stopPushing()
	accepting, stop := context.WithCancel(ctx)
	if s.cfg.Peers != nil {
		s.wg.Go(func() { s.readers.run(accepting) })
	}
	s.wg.Go(func() { s.growth.run(accepting, s.cfg.Table) })
	s.wg.Go(func() { s.adoptAll(accepting) })
	s.wg.Go(func() { s.watchForStalls(accepting) })
	err := s.acceptAll(accepting, ls)
	stop()
	s.drain(grace, settle)
	if ctx.Err() == nil {
		return err
	}
	return nil // a requested shutdown
}

// acceptAll accepts from all listeners and stops if any fails, so that a partly reachable node does
// not appear healthy.
func (s *Server) acceptAll(ctx context.Context, ls []session.Listener) error {
	g, gctx := errgroup.WithContext(ctx)
	for _, l := range ls {
		g.Go(func() error {
			for {
				c, err := l.Accept(gctx)
				if err != nil {
					return err
				}
				s.accept(ctx, c)
			}
		})
	}
	return g.Wait()
}

func (s *Server) accept(ctx context.Context, c session.Conn) {
	cn := newConn(s, c)
	if limit, refusal := s.admit(cn); refusal != "" {
		s.metrics.refused[limit].Inc()
		s.sampled(cn.log.Load(), slog.LevelWarn, "connection refused", "reason", refusal)
		s.wg.Go(func() {
			_ = c.Close(code.TooMany, refusal) // best effort: the connection is refused either way
		})
		return
	}
	s.metrics.connections.Inc()
	cn.log.Load().Debug("connected")
	s.wg.Go(func() {
		cn.serve(context.WithoutCancel(ctx))
		s.forget(cn)
		s.metrics.connections.Dec()
	})
}

// admit registers a connection, or returns the limit that it exceeds.
func (s *Server) admit(cn *conn) (limit int, refusal string) {
	shortage := s.cfg.Memory.AdmitConnection()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch n := s.from[cn.addr]; {
	case shortage != nil && len(s.conns)-s.entered >= maxUnidentified:
		return overTotal, shortage.Message
	case len(s.conns) >= s.cfg.MaxConnections:
		return overTotal, fmt.Sprintf("the broker has reached its limit of %d connections", len(s.conns))
	case s.cfg.MaxPerAddress > 0 && n >= s.cfg.MaxPerAddress:
		return overAddress, fmt.Sprintf("the limit of %d connections from this address is reached", n)
	}
	s.conns[cn] = struct{}{}
	s.from[cn.addr]++
	s.cfg.Memory.Hold(memory.ConnectionBytes)
	return 0, ""
}

func (s *Server) forget(cn *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, cn)
	s.cfg.Memory.Hold(-memory.ConnectionBytes)
	s.leave(cn)
	if s.from[cn.addr]--; s.from[cn.addr] <= 0 {
		delete(s.from, cn.addr)
	}
}

func (s *Server) drain(grace time.Duration, settle func()) {
	why := code.New(code.ShuttingDown, "the node is shutting down")
	deadline := time.Now().Add(grace)
	close(s.draining)
	s.each(func(c *conn) { c.goodbye(why, deadline) })
	settle()
	s.each(func(c *conn) { c.finish(why) })
	s.wg.Wait()
}

func (s *Server) connections() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}

// each runs f for every connection at once and waits.
func (s *Server) each(f func(*conn)) {
	var wg sync.WaitGroup
	for _, c := range s.connections() {
		wg.Go(func() { f(c) })
	}
	wg.Wait()
}

// Connections counts the connections being served.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// frameError encodes err as an error frame, and counts it.
func (l *lane) frameError(corr uint64, err error) []byte {
	typed := code.From(err)
	if typed == errOversized { // errors.Is would match every error with its code
		return wire.AppendFrame(nil, corr, &wire.Oversized{})
	}
	l.conn.srv.metrics.error(typed.Code)
	return wire.AppendFrame(nil, corr, wire.NewError(typed))
}
