// SPDX-License-Identifier: Apache-2.0

// Package kafka serves unmodified Kafka clients from one broker. A topic is a log, a partition is a
// shard, and offsets are the same.
//
// Each Kafka connection opens one in-memory connection to the broker with the caller's token, and
// translates requests into native frames. The broker therefore enforces grants, quotas, memory
// limits and revocation as for any other client. Only locally led shards are served.
//
// To add a request, write a method of conn and list it in newAPIs.
package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/records"
	"margay.dev/kafka/internal/txn"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// MaxRecords is the number of records per batch that the broker should allow. A Kafka batch is never
// split, and Kafka producers limit batches only by size.
const MaxRecords = 131_072

// Broker is the broker that a [Server] serves. Its methods must be safe for concurrent use.
type Broker interface {
	// Dial opens a native connection for a client at the given address.
	Dial(ctx context.Context, remote net.Addr) (session.Conn, error)
	// Routes returns the routing table. The Info of each log is a *control.Log.
	Routes() *router.Table
	// Verify returns the claims of a valid token.
	Verify(token string) (*token.Claims, error)
	// Unreachable returns the names of the other brokers that do not respond.
	Unreachable() []string
	// ShardBytes returns the size of a shard that the broker leads.
	ShardBytes(ctx context.Context, shard control.ShardRef) (int64, error)
}

// Config configures a [Server]. Node, Address, Broker, Groups, ControlPlane, and either TLS or DevKey
// are required.
type Config struct {
	// Node and Cluster are the names of the broker and of its cluster.
	Node, Cluster string
	// Address is the HOST:PORT that Kafka clients dial.
	Address string
	Broker  Broker
	Groups  Groups
	// ControlPlane is where API keys are exchanged and topics are changed. It holds no credentials.
	ControlPlane control.ClientConfig
	// TLS holds the server's certificate.
	TLS *tls.Config
	// DevKey is an API key that selects developer mode: connections use plaintext, need no login, and
	// change topics with this key in the default namespace. Metadata requests then create missing topics.
	DevKey string
	// DevToken is required with DevKey. It returns a token for the local broker that grants everything in
	// the default namespace and never expires, so that connections need no control plane.
	DevToken func() string
	// Topics selects whether topics are created on use, and the defaults of new topics.
	Topics Topics
	// SessionTimeout is how long a member with group.protocol=consumer keeps its partitions without a
	// heartbeat. Classic members choose their own. The default is 45 s, and the range 3 s to 30 minutes.
	SessionTimeout time.Duration
	// MaxTransactionTimeout is the longest timeout that a transactional producer may ask for. The default
	// is 24 h, and the range 1 s to 24 h.
	MaxTransactionTimeout time.Duration
	// Limits are the broker's limits on batches.
	Limits batch.Limits
	// MaxConnections limits the open sockets. The default is 10,000.
	MaxConnections int
	// RequestBytes limits the memory for pending requests, and separately the memory for
	// transcoding and for reading ahead. The default is 256 MiB, and the minimum is 64 MiB.
	RequestBytes int64
	// LoginTimeout limits the time from connecting to a successful login. The default is 10 s.
	LoginTimeout time.Duration
	Logger       *slog.Logger
	Registerer   prometheus.Registerer
}

// Topics holds a broker's settings for new topics. Give all brokers of a cluster the same.
type Topics struct {
	// CreateOnUse makes a Metadata request create the missing topics that its API key may manage, if
	// the client allows it. Developer mode implies it.
	CreateOnUse bool
	// Partitions is the number of partitions unless the request gives one. The default is 1.
	Partitions int
	// Retention is the value of retention.ms unless the request gives one. The default is no limit.
	// Changing it does not change existing topics.
	Retention time.Duration
}

// Validate reports every fault of the configuration.
func (c *Config) Validate() error {
	var errs []error
	if c.Node == "" || c.Broker == nil || c.Groups == nil || c.ControlPlane.Address == "" {
		errs = append(errs, errors.New("configure Kafka listener: Node, Broker, Groups and ControlPlane are required"))
	}
	if _, ok := newBrokerEntry(control.Node{KafkaAddress: c.Address}); !ok {
		errs = append(errs, fmt.Errorf("configure Kafka listener: address %q is not HOST:PORT", c.Address))
	}
	if (c.TLS == nil) == (c.DevKey == "") {
		errs = append(errs, errors.New("configure Kafka listener: exactly one of TLS and DevKey is required"))
	}
	if c.DevKey != "" && c.DevToken == nil {
		errs = append(errs, errors.New("configure Kafka listener: DevKey requires DevToken"))
	}
	if n := c.Topics.Partitions; n < 0 || n > control.MaxShards {
		errs = append(errs, fmt.Errorf("configure Kafka listener: %d default partitions are not between 1 and %d", n, control.MaxShards))
	}
	if d := c.Topics.Retention; d != 0 && (d < control.MinMaxAge || d > control.MaxTTL) {
		errs = append(errs, fmt.Errorf("configure Kafka listener: a default retention of %v is not between %v and %v; 0s means no limit",
			control.Duration(d), control.Duration(control.MinMaxAge), control.Duration(control.MaxTTL)))
	}
	if d := c.SessionTimeout; d != 0 && (d < minSessionTimeout || d > group.MaxSession) {
		errs = append(errs, fmt.Errorf("configure Kafka listener: a session timeout of %v is not between %v and %v", d, minSessionTimeout, group.MaxSession))
	}
	if d := c.MaxTransactionTimeout; d != 0 && (d < time.Second || d > txn.MaxTimeout) {
		errs = append(errs, fmt.Errorf("configure Kafka listener: a longest transaction timeout of %v is not between 1s and %v", d, txn.MaxTimeout))
	}
	return errors.Join(errs...)
}

// Server is a broker's Kafka listener.
type Server struct {
	cfg          Config
	log          *slog.Logger
	apis         map[int16]api
	catalog      *catalog
	logins       *logins
	groups       *groupShards
	transactions *transactions
	transcoder   *records.Transcoder
	metrics      *metrics
	abandoned    abandonedLosses
	admin        *topicAdmin

	requestBytes, transcodeBytes *semaphore.Weighted
	fetchBytes                   *fetchMemory

	mu        sync.Mutex
	open      int            // connections
	anonymous map[string]int // connections that have not logged in, by host
	loggedAt  time.Time      // of the last message about a faulty client
}

// maxAnonymous limits the connections from one host that have not logged in.
const maxAnonymous = 512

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
	s := &Server{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), apis: newAPIs(),
		catalog: newCatalog(&cfg), logins: newLogins(cfg.ControlPlane, keysOf(cfg.Broker)), transcoder: records.NewTranscoder(cfg.Limits),
		requestBytes: semaphore.NewWeighted(cfg.RequestBytes), transcodeBytes: semaphore.NewWeighted(cfg.RequestBytes),
		fetchBytes: &fetchMemory{limit: cfg.RequestBytes},
		metrics:    newMetrics(cfg.Registerer), anonymous: map[string]int{}, admin: newTopicAdmin(&cfg),
	}
	s.groups = newGroupShards(s)
	s.transactions = newTransactions(s)
	return s, nil
}

// Follow applies a change of the catalog. It does not block.
func (s *Server) Follow(change *control.Change) {
	s.catalog.follow(change)
	if change.Transactions {
		s.transactions.enabled.Store(true)
	}
}

func (s *Server) dev() bool { return s.cfg.DevKey != "" }

// Serve accepts connections until ctx ends or l is closed. It then closes l and the connections, and
// waits for its goroutines. In developer mode, l must have a loopback address.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer s.transactions.links.close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() {
		<-ctx.Done()
		s.admin.stop()
		_ = l.Close() // its owner may have closed it
	})
	if s.dev() && !isLoopback(l.Addr()) { // every client gets every grant
		return fmt.Errorf("serve Kafka clients at %s: developer mode needs a loopback address", l.Addr())
	}
	running.Go(func() { s.groups.run(ctx) })
	running.Go(func() { s.transactions.run(ctx) })
	for {
		socket, err := l.Accept()
		switch {
		case err == nil:
			running.Go(func() { s.serve(ctx, socket) })
		case errors.Is(err, net.ErrClosed):
			return nil
		default: // such as a lack of descriptors, which passes
			s.report("cannot accept a Kafka connection", "error", err)
			if !pause(ctx, 100*time.Millisecond) {
				return nil
			}
		}
	}
}

func (s *Server) serve(ctx context.Context, socket net.Conn) {
	defer func() { _ = socket.Close() }() // it may be closed already
	host := hostOf(socket.RemoteAddr())
	loggedIn, release, ok := s.admit(host)
	if !ok {
		s.metrics.closed.WithLabelValues("limit").Inc()
		s.report("Kafka connection refused: too many are open", "remote", socket.RemoteAddr().String())
		return
	}
	defer release()
	newConn(s, socket, loggedIn).serve(ctx)
}

// admit counts a connection unless it exceeds a limit. After loggedIn, it no longer counts towards
// maxAnonymous.
func (s *Server) admit(host string) (loggedIn, release func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open >= s.cfg.MaxConnections || s.anonymous[host] >= maxAnonymous {
		return nil, nil, false
	}
	s.open++
	s.anonymous[host]++
	s.metrics.connections.Inc()
	loggedIn = sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.anonymous[host]--
		if s.anonymous[host] == 0 {
			delete(s.anonymous, host)
		}
	})
	return loggedIn, func() {
		loggedIn()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open--
		s.metrics.connections.Dec()
	}, true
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

func hostOf(a net.Addr) string {
	host, _, _ := net.SplitHostPort(a.String()) // addresses without a port share the empty host
	return host
}

func isLoopback(a net.Addr) bool { return net.ParseIP(hostOf(a)).IsLoopback() }

// pause waits for d, and reports false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// signal puts a value into a channel of capacity one, unless it holds one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
