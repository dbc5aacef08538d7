// SPDX-License-Identifier: Apache-2.0

// Package agent is a broker's client of the control plane. It registers the broker, sends its
// heartbeats, and keeps a copy of the catalog in memory and on disk.
//
// The agent sends heartbeats to all control-plane instances and polls all of them for changes. A
// dead or frozen instance therefore delays nothing.
package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// ErrRejected marks failures that retrying cannot fix: the broker and the control plane have
// different CAs or cluster names, the broker was removed, or another process has taken its name.
var ErrRejected = errors.New("cannot join the cluster")

// Config configures an [Agent].
type Config struct {
	// URLs lists every control-plane instance, as https://host:port.
	URLs []string
	// TLS presents the broker's certificate and verifies the control plane's.
	TLS     *tls.Config
	Cluster string
	Node    brokerapi.Node
	// Dir is the broker's data directory, where the catalog is saved.
	Dir string
	// Volume is the [brokerapi.Report.Volume] of Dir.
	Volume string
	// Formats is the broker's range of format versions.
	Formats control.FormatRange
	// NewDirectory is [brokerapi.Registration.NewDirectory].
	NewDirectory bool
	// FollowKeys makes the agent keep a copy of the hashed API keys, for [Agent.KeyClaims].
	FollowKeys bool
	// HostsInstance is set if an instance runs in the broker's process. The two are then cut off from the
	// cluster together, so only an instance that can use the catalog counts as contact.
	HostsInstance bool

	// The remaining fields are optional. Status and Stored are called only during [Agent.Run].
	Status func() control.Status
	Stored func() ([]control.ShardRef, error) // lists the shards on disk
	// RecordedFormat returns the format version in the data directory. It must not block.
	RecordedFormat func() control.Format
	// Spool returns the broker's audit spool. It is called only during [Agent.Run].
	Spool func() Spool
	// StoreJobs is nil if Tier is.
	StoreJobs brokerapi.StoreJobs
	// Tier is nil if the broker has no store for tiered logs.
	Tier   Tier
	Logger *slog.Logger
	Wall   func() time.Time
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

// Broker is the source of an agent's reports. Its methods must be safe for concurrent use.
type Broker interface {
	Heartbeat() brokerapi.Heartbeat
	HeartbeatChanged() <-chan struct{}
}

// Agent implements host.ControlPlane, host.ChangeFeed and host.CatalogSaver for one broker.
type Agent struct {
	cfg     Config
	log     *slog.Logger
	http    *http.Client
	catalog *catalog
	keys    *keyDirectory
	sample  atomic.Pointer[sample]
	// reports numbers the heartbeats to all instances together. An instance ignores a number below one that
	// it has seen, and its address can leave the list and return, or pass to another instance.
	reports atomic.Uint64
	broker  Broker // the source of the reports; nil before Run

	known        atomic.Pointer[[]*instance]
	knownChanged chan struct{}

	accessReceived atomic.Bool // an instance has sent this process a whole Access

	catalogFile, keysFile savedFile // each is used by the goroutine that saves it

	saved          atomic.Uint64 // the version of the catalog on disk; 0 until this process has saved it
	saveAttempted  atomic.Uint64 // the result of [Agent.SaveAttempted]
	earlierContact time.Time     // last contact with the control plane before this process started
}

const (
	// startWait is how long a broker with a saved catalog waits for the control plane.
	startWait  = 2 * time.Second
	minBackoff = 25 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

func newAgent(cfg Config) (*Agent, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	instances, err := parseURLs(cfg.URLs)
	if err != nil {
		return nil, err
	}
	a := &Agent{cfg: cfg, log: cfg.Logger, http: newHTTPClient(&cfg), catalog: newCatalog(), keys: newKeyDirectory()}
	a.known.Store(&instances)
	a.knownChanged = make(chan struct{}, 1)
	a.sample.Store(&sample{})
	return a, nil
}

// Start registers the broker and fetches the catalog. If the control plane is unreachable, Start falls back to
// the saved catalog. Without one, or if it has an earlier format version, Start keeps trying until ctx ends.
func Start(ctx context.Context, cfg Config) (*Agent, error) {
	a, err := newAgent(cfg)
	if err != nil {
		return nil, err
	}
	a.loadContact()
	a.loadKeys()
	saved, err := a.load()
	if err != nil {
		return nil, err
	}
	joinCtx := ctx
	if saved {
		var cancel context.CancelFunc
		joinCtx, cancel = context.WithTimeout(ctx, startWait)
		defer cancel()
	}
	switch err := a.join(joinCtx); {
	case err == nil:
	case saved && ctx.Err() == nil && !errors.Is(err, ErrRejected):
		a.log.Warn("the control plane is unavailable; starting from the saved catalog", "version", a.catalog.position().Version)
	default:
		a.http.CloseIdleConnections()
		return nil, err
	}
	return a, nil
}

// join returns once any instance has registered the broker and sent the catalog. An instance may be
// the one with the wrong certificate or cluster, so a rejection is final only if all agree.
func (a *Agent) join(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	rejecting := map[*instance]bool{}
	results := make(chan error)
	for _, in := range a.instances() {
		go func() {
			results <- a.retry(ctx, in, func() error { return a.joinAt(ctx, in) }, func(err error) bool {
				mu.Lock()
				defer mu.Unlock()
				if delete(rejecting, in); errors.Is(err, ErrRejected) {
					rejecting[in] = true
				}
				return err == nil || errors.Is(err, errSuperseded) || errors.Is(err, errRemoved) || len(rejecting) == len(a.instances())
			})
		}()
	}
	err := <-results
	cancel()
	for range a.instances()[1:] {
		if <-results == nil {
			err = nil
		}
	}
	return err
}

func (a *Agent) joinAt(ctx context.Context, in *instance) error {
	err := a.resolve(ctx, in, a.register(ctx, in))
	for err == nil && !a.catalog.lists(a.cfg.Node) {
		err = a.resolve(ctx, in, a.poll(ctx, in))
	}
	return err
}

// Run reports on b and follows the catalog until ctx ends, and then returns nil. It returns early,
// with [ErrRejected], only if the broker was removed or another process has taken its name.
func (a *Agent) Run(ctx context.Context, b Broker) error {
	defer a.http.CloseIdleConnections()
	a.broker = b
	g, running := errgroup.WithContext(ctx)
	loadedKeys, _ := a.keys.state()
	g.Go(func() error { return a.keepKeysSaved(running, loadedKeys) })
	g.Go(func() error { return a.attendAll(running, g) })
	g.Go(func() error { return a.relayChanges(running) })
	g.Go(func() error { return a.sampleStatus(running) })
	g.Go(func() error { return a.keepSaved(running) })
	g.Go(func() error { return a.keepContactSaved(running) })
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// retry repeats step, with backoff after failures, until final accepts its result or ctx ends.
func (a *Agent) retry(ctx context.Context, in *instance, step func() error, final func(error) bool) error {
	var backoff time.Duration
	var rejected bool
	for {
		err := step()
		wasRejected := rejected
		rejected = errors.Is(err, ErrRejected)
		switch {
		case final(err):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			if backoff > 0 {
				a.log.Info("control-plane instance is available again", "url", in.url)
			}
			backoff = 0
			continue
		case rejected && !wasRejected: // usually after an outage, so the backoff has begun
			a.log.Error("control-plane instance rejects this broker; retrying", "url", in.url, "error", err)
		case backoff == 0:
			a.log.Warn("control-plane instance is unavailable; retrying", "url", in.url, "error", err)
		}
		backoff = wait.Double(backoff, minBackoff, maxBackoff)
		wait.Sleep(ctx, backoff)
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// Changes implements host.ChangeFeed. The result is incremental if after is the version that the
// previous call returned.
func (a *Agent) Changes(ctx context.Context, after uint64) (brokerapi.Change, error) {
	if err := a.catalog.wait(ctx, after); err != nil {
		return brokerapi.Change{}, err
	}
	return a.catalog.take(after), nil
}

// Watch implements host.ControlPlane.
func (a *Agent) Watch(ctx context.Context, after uint64) (brokerapi.Snapshot, error) {
	if err := a.catalog.wait(ctx, after); err != nil {
		return brokerapi.Snapshot{}, err
	}
	_, snap := a.catalog.snapshot()
	return snap, nil
}

// Lead implements host.ControlPlane. The certificate determines the node.
func (a *Agent) Lead(ctx context.Context, _ string, refs []control.ShardRef) (granted []brokerapi.Assignment, err error) {
	err = a.callAny(ctx, brokerapi.LeadPath, brokerapi.Lead(refs), &granted)
	if err != nil {
		return nil, fmt.Errorf("request generations from the control plane: %w", err)
	}
	return granted, nil
}

// Lagging asks the control plane how many of this broker's copies are not in sync.
func (a *Agent) Lagging(ctx context.Context) (n int, err error) {
	err = a.callAny(ctx, brokerapi.LaggingPath, struct{}{}, &n)
	return n, err
}

// Forget implements host.ControlPlane.
func (a *Agent) Forget(ctx context.Context, ids ...batch.LogID) error {
	return a.callAny(ctx, brokerapi.ForgetPath, brokerapi.Forget(ids), nil)
}
