// SPDX-License-Identifier: Apache-2.0

// Package httpapi serves streams, caches and queues over HTTP. It uses only the public Go client and
// has no credential of its own: brokers authorize each request with the caller's token or API key.
package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"
	"github.com/go-chi/chi/v5"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The defaults of [Config].
const (
	DefaultMaxClients = 1024
	DefaultMaxReaders = 4096
	DefaultBodyMemory = 128 << 20

	defaultStallTimeout = 30 * time.Second
	defaultKeepAlive    = 15 * time.Second
)

const (
	// requestTimeout bounds the work that brokers do for one request, including a failover.
	requestTimeout = 20 * time.Second
	// deliveryTimeout is shorter, so that a write that was refused to the end reports that refusal. The
	// request's own deadline leaves the outcome unknown.
	deliveryTimeout = requestTimeout - time.Second
	// closeGrace is how long Close lets requests finish.
	closeGrace = 500 * time.Millisecond
	// maxScrapeChecks is the number of metrics credentials that are verified concurrently.
	maxScrapeChecks = 4
)

// Config configures a [Gateway]. Brokers and ControlPlanes are required.
type Config struct {
	Brokers       []string // seed addresses
	ControlPlanes []string // base URLs, for exchanging API keys
	CA            []byte   // PEM certificates to trust for both; empty for the system's roots
	ServerName    string   // expected in their certificates; empty for the host of each address
	// Transport, if set, is added to the options of each client, to reach a broker in this process.
	Transport client.Option

	// SchemaRegistry, if set, lets the console decode records. A built-in one is verified like the brokers.
	SchemaRegistry *control.SchemaRegistry
	// RegistryTenant is the tenant whose users may read an external registry, or "*" for all. The default is "default".
	RegistryTenant string

	Origins    []string // other web origins that may call the gateway; "*" allows all
	MaxClients int      // pooled clients, each for one credential
	MaxReaders int      // open tails, watches, pages, receives and waits for calls
	BodyMemory int64    // total bytes of request bodies in memory
	Memory     int64    // bytes that the process may use; slow readers are disconnected before that. 0 for no limit

	StallTimeout time.Duration // time allowed without progress in reading a body or writing to a caller
	KeepAlive    time.Duration // longest silence on a tail

	Logger     *slog.Logger
	Registerer prometheus.Registerer // may be nil

	// management is set if the gateway runs in a control plane, which then replaces Brokers and ControlPlanes.
	management *Management

	// Tests raise these, so that they do not depend on the machine's speed.
	closeGrace, shardWait, holderLinger time.Duration
	// maxWaits limits the awaited calls. Tests lower it.
	maxWaits int64
	// dialPlane, if set, opens the connections to the control planes. Tests supply a simulated network.
	dialPlane func(ctx context.Context, network, address string) (net.Conn, error)
}

// Gateway translates HTTP requests to calls of the Go client. It is safe for concurrent use.
type Gateway struct {
	cfg      Config
	router   *chi.Mux
	api      huma.API
	pool     *pool
	receipts sync.Map // maps a receipt's text to its *receipt
	holders  sync.Map // maps a holder's text to its *holder
	retries  retries
	bodies   *semaphore.Weighted
	waits    *semaphore.Weighted // one unit for each awaited call
	scrapes  *semaphore.Weighted // control plane connections for unverified metrics requests
	readers  chan struct{}       // one element for each open reader
	metrics  metrics
	memory   *memoryGuard // nil without a limit

	stopping    context.Context //nolint:containedctx // ends when Close begins
	aborted     context.Context //nolint:containedctx // ends after Close's grace period
	stop, abort context.CancelFunc
	admission   sync.RWMutex   // orders new requests before or after stop
	running     sync.WaitGroup // requests, detached responses and leases
}

// New returns a gateway. It connects to nothing until the first request.
func New(cfg Config) (*Gateway, error) {
	trust := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: cfg.ServerName}
	if len(cfg.CA) > 0 {
		if trust.RootCAs = x509.NewCertPool(); !trust.RootCAs.AppendCertsFromPEM(cfg.CA) {
			return nil, errors.New("the CA contains no PEM certificate")
		}
	}
	return newGateway(cfg, trust), nil
}

func newGateway(cfg Config, trust *tls.Config) *Gateway {
	cfg.MaxClients = cmp.Or(cfg.MaxClients, DefaultMaxClients)
	cfg.MaxReaders = cmp.Or(cfg.MaxReaders, DefaultMaxReaders)
	cfg.BodyMemory = max(cmp.Or(cfg.BodyMemory, min(cfg.Memory/8, DefaultBodyMemory), DefaultBodyMemory), 2*maxBody)
	cfg.StallTimeout = cmp.Or(cfg.StallTimeout, defaultStallTimeout)
	cfg.KeepAlive = cmp.Or(cfg.KeepAlive, defaultKeepAlive)
	cfg.closeGrace, cfg.shardWait = cmp.Or(cfg.closeGrace, closeGrace), cmp.Or(cfg.shardWait, shardWait)
	cfg.holderLinger = cmp.Or(cfg.holderLinger, holderLinger)
	cfg.maxWaits = cmp.Or(cfg.maxWaits, maxWaitsWithin(cfg.Memory))
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	g := &Gateway{
		cfg: cfg, router: chi.NewMux(), pool: newPool(cfg, trust),
		bodies: semaphore.NewWeighted(cfg.BodyMemory), readers: make(chan struct{}, cfg.MaxReaders),
		scrapes: semaphore.NewWeighted(maxScrapeChecks), waits: semaphore.NewWeighted(cfg.maxWaits),
	}
	g.aborted, g.abort = context.WithCancel(context.Background())
	g.stopping, g.stop = context.WithCancel(g.aborted)
	g.metrics = newMetrics(g)
	if cfg.Memory > 0 {
		g.memory = &memoryGuard{limit: cfg.Memory, writes: map[*pendingWrite]struct{}{}, shed: g.metrics.shed, log: cfg.Logger}
		g.running.Go(func() { g.memory.run(g.stopping) })
	}
	g.api = humachi.New(g.router, apiConfig())
	g.api.UseMiddleware(g.admit)
	g.registerStreams()
	g.registerSchedules()
	g.registerPatches()
	g.registerJobs()
	g.registerPurge()
	if cfg.management != nil { // the others have no operation that manages a log
		return g
	}
	g.registerPublish()
	g.registerValues()
	g.registerKeys()
	g.registerQueues()
	g.registerJobList()
	g.registerKeepAlive()
	g.registerReplies()
	g.registerFeatures()
	return g
}

// Close refuses new requests, ends tails with their positions, releases unsettled messages and
// closes the clients. It returns within about a second. A handler that is blocked on a stalled
// caller ends when the HTTP server closes the connection.
func (g *Gateway) Close() {
	g.admission.Lock()
	g.stop()
	g.admission.Unlock()
	go func() {
		g.running.Wait()
		g.abort()
	}()
	defer time.AfterFunc(g.cfg.closeGrace, g.abort).Stop()
	<-g.aborted.Done()
	g.pool.close()
}

// enter counts a request in g.running, unless the gateway is stopping.
func (g *Gateway) enter() error {
	g.admission.RLock()
	defer g.admission.RUnlock()
	if g.stopping.Err() != nil {
		return shuttingDown()
	}
	g.running.Add(1)
	return nil
}

func (g *Gateway) addReader() error {
	if g.memory.full() {
		return g.memory.refusal()
	}
	select {
	case g.readers <- struct{}{}:
		return nil
	default:
		return code.New(code.TooMany, "the gateway has reached its limit of %d readers", cap(g.readers)).
			Retry(time.Second)
	}
}

func (g *Gateway) removeReader() { <-g.readers }

// until returns a context that ends when either argument does.
func until(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	forget := context.AfterFunc(other, cancel)
	return ctx, func() { forget(); cancel() }
}
