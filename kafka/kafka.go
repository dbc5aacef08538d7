// SPDX-License-Identifier: Apache-2.0

// Package kafka serves unmodified Kafka clients from one broker. A topic is a log, a partition is a
// shard, and offsets are the same.
//
// Each Kafka connection opens one in-memory connection to the broker with the caller's token, and
// translates requests into native frames. The broker therefore enforces grants, quotas, memory
// limits and revocation as for any other client. Only locally led shards are served.
//
// This package frames requests, logs clients in and dispatches. The packages under internal serve the
// requests. To add one, write a method of the handler in such a package, and list it in newAPIs.
//
// This package is not an API: it changes freely between releases.
package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/admission"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// MaxRecords is the number of records per batch that the broker should allow. A Kafka batch is never
// split, and Kafka producers limit batches only by size.
const MaxRecords = 131_072

// Server is a broker's Kafka listener.
type Server struct {
	services
	cfg     Config
	log     *slog.Logger
	apis    map[int16]api
	logins  *logins
	metrics *metrics

	requestBytes *semaphore.Weighted // bounds the memory of pending requests
	fetchBytes   *memory.Fetch       // counts the memory of responses and of records read ahead

	open      atomic.Int64      // connections that count towards [Config.MaxConnections]
	anonymous *admission.Places // for connections that have not logged in

	mu           sync.Mutex
	loggedAt     time.Time // when a message about a faulty client was last logged
	loginLogDebt time.Time // when the logged failures of logins stop counting
}

// New returns a server. Pass it every change of the catalog with [Server.Follow].
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.MaxConnections = cmp.Or(cfg.MaxConnections, 10_000)
	cfg.RequestBytes = max(cmp.Or(cfg.RequestBytes, 256<<20), 64<<20)
	cfg.LoginTimeout = cmp.Or(cfg.LoginTimeout, 10*time.Second)
	cfg.SessionTimeout = cmp.Or(cfg.SessionTimeout, defaultSessionTimeout)
	cfg.MaxTransactionTimeout = cmp.Or(cfg.MaxTransactionTimeout, txn.MaxTimeout)
	cfg.Topics.Partitions = cmp.Or(cfg.Topics.Partitions, 1)
	cfg.Topics.Retention = cfg.Topics.Retention.Truncate(time.Millisecond)
	if cfg.Logins.Wall == nil {
		cfg.Logins.Wall = time.Now
	}
	if cfg.Logins.ClientCAs != nil {
		cfg.TLS = withClientCertificates(cfg.TLS, &cfg.Logins)
	}
	s := &Server{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), apis: newAPIs(),
		logins:  newLogins(cfg.ControlPlane, cfg.Broker, min(maxThrottled, cfg.MaxConnections/4)),
		metrics: newMetrics(cfg.Registerer), anonymous: admission.NewPlaces(maxAnonymous),
		requestBytes: semaphore.NewWeighted(cfg.RequestBytes), fetchBytes: memory.NewFetch(cfg.RequestBytes),
	}
	s.services = s.newServices()
	return s, nil
}

// Follow applies a change of the catalog. It does not block.
func (s *Server) Follow(change *brokerapi.Change) {
	s.catalog.Follow(change)
	s.transactions.Follow(change)
}

// GuardWrite returns an error if a write would overtake a commit that has not reached the shard. The write
// is a producer's commit, or a publish to a cache if producer is -1, and its sender must repeat it.
// GuardWrite may block for a few seconds. It may be called before [Server.Serve].
func (s *Server) GuardWrite(ctx context.Context, shard control.ShardRef, producer int64) error {
	return s.transactions.GuardWrite(ctx, shard, producer)
}

func (s *Server) dev() bool { return s.cfg.DevKey != "" }

// Serve accepts connections until ctx ends or l is closed. It then closes l and the connections, and
// waits for its goroutines. In developer mode, l must have a loopback address unless
// [Config.Plaintext] is set.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer s.transactions.Close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() {
		<-ctx.Done()
		s.admin.Stop()
		_ = l.Close() // its owner may have closed it
	})
	if s.dev() && !s.cfg.Plaintext && !isLoopback(l.Addr()) { // every client gets every grant
		return fmt.Errorf("serve Kafka clients at %s: developer mode needs a loopback address", l.Addr())
	}
	running.Go(func() { s.groups.Run(ctx, s.transactions.Deliver) })
	running.Go(func() { s.transactions.Run(ctx) })
	for {
		socket, err := l.Accept()
		switch {
		case err == nil:
			running.Go(func() { s.serve(ctx, socket) })
		case errors.Is(err, net.ErrClosed):
			return nil
		default: // such as a lack of descriptors, which passes
			s.report("cannot accept a Kafka connection", "error", err)
			if !wait.Sleep(ctx, 100*time.Millisecond) {
				return nil
			}
		}
	}
}

func (s *Server) serve(ctx context.Context, socket net.Conn) {
	defer func() { _ = socket.Close() }() // it may be closed already
	held, ok := s.admit(ctx, hostOf(socket.RemoteAddr()))
	if !ok {
		s.metrics.closed.WithLabelValues("limit").Inc()
		s.report("Kafka connection refused: too many are open", "remote", socket.RemoteAddr().String())
		return
	}
	defer held.leave()
	s.metrics.connections.Inc()
	defer s.metrics.connections.Dec()
	newConn(s, socket, held).serve(ctx)
}

// report logs an event that clients can cause, at most ten times per second.
func (s *Server) report(msg string, args ...any) {
	s.mu.Lock()
	due := time.Since(s.loggedAt) >= 100*time.Millisecond
	if due {
		s.loggedAt = time.Now()
	}
	s.mu.Unlock()
	if due {
		s.log.Warn(msg, args...)
	}
}

// reportLogin is like [Server.report], but allows bursts. The log alone has the cause of a failed login, so one
// client's retries must not hide another's.
func (s *Server) reportLogin(msg string, args ...any) {
	const burst, cost = 100, 100 * time.Millisecond
	s.mu.Lock()
	debt := max(time.Until(s.loginLogDebt), 0)
	due := debt < burst*cost
	if due {
		s.loginLogDebt = time.Now().Add(debt + cost)
	}
	s.mu.Unlock()
	if due {
		s.log.Warn(msg, args...)
	}
}

func hostOf(a net.Addr) string {
	host, _, _ := net.SplitHostPort(a.String()) // addresses without a port share the empty host
	return host
}

func isLoopback(a net.Addr) bool { return net.ParseIP(hostOf(a)).IsLoopback() }

const (
	// maxAnonymous limits the connections from one host that are logging in. Further ones wait for up
	// to placeWait, which outlasts a round of connections that stay silent until their login timeout.
	maxAnonymous = 512
	placeWait    = 30 * time.Second
	// maxThrottled limits the failed logins that await their response, as does a quarter of
	// [Config.MaxConnections]. They count towards no other limit.
	maxThrottled = 2048
)

// places is what a connection holds of the server's limits. Each function may be called more than once.
type places struct {
	leaveAnonymous func() // frees its place among maxAnonymous
	leaveOpen      func() // frees its place among [Config.MaxConnections]
}

func (p places) leave() {
	p.leaveAnonymous()
	p.leaveOpen()
}

// admit takes the places of a new connection, and may wait for them.
func (s *Server) admit(ctx context.Context, host string) (p places, ok bool) {
	limit := int64(s.cfg.MaxConnections)
	open := s.open.Add(1)
	p.leaveOpen = sync.OnceFunc(func() { s.open.Add(-1) })
	if open <= limit {
		p.leaveAnonymous, ok = s.anonymous.TryTake(host)
	}
	if !ok && open <= limit/2 { // one host's waiting connections must leave places for other hosts
		ctx, cancel := context.WithTimeout(ctx, placeWait)
		defer cancel()
		p.leaveAnonymous, ok = s.anonymous.Take(ctx, host)
	}
	if !ok {
		p.leaveOpen()
	}
	return p, ok
}
