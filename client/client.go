// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"crypto/tls"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/contexts"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/logs"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// clientName names the library to brokers and to the control plane.
const clientName = "margay-go/0.15.0"

const (
	// keepAlive is the transport's keepalive interval. It is a little longer than the default interval
	// between pings. QUIC counts it from the previous pong, and would otherwise race the next one.
	keepAlive = 3*time.Second + 100*time.Millisecond
	// maxIdle is the idle timeout offered to brokers. The lower offer applies, so this is the
	// largest value of the broker's session.idle setting.
	maxIdle = 10 * time.Minute
	// connWindow is large enough never to limit a connection. Each lane's own window bounds memory,
	// and a shared limit would let unread lanes starve the others.
	connWindow = 1 << 40
	// drainSlack is how long after its deadline Drain may spend on releasing messages and
	// committing cursors.
	drainSlack = 250 * time.Millisecond
)

// Client is a set of connections to a node or cluster. It is safe for concurrent use.
type Client struct {
	cfg  config
	rng  *backoff.Rand
	http *control.Client
	logs *logs.Limiter // bounds cfg.logger

	router *routing.Router
	// retryCap is the longest pause between two attempts of an operation.
	retryCap time.Duration

	caller, gets, awaits *caller
	budget               publishBuffer
	sweeper              sweeper
	callbacks            callbacks

	ctx    context.Context //nolint:containedctx // the lifetime of the client, ended by Close
	cancel context.CancelFunc

	mu            sync.Mutex
	closed        bool
	publishers    map[*Publisher]struct{}
	subscriptions map[*Subscription]struct{}
	wills         map[*LastRecord]struct{} // registered, and not known to be cleared
	caches        handles[Cache]
	queues        handles[Queue]
	consumers     map[*Consumer]struct{}
	watchLanes    map[batch.LogID]*watchLane

	lostPublishes atomic.Bool // Close or Drain has failed to store an asynchronous publish

	willsCleared sync.Once
	background   sync.WaitGroup // mirrors, ending watch lanes, and the work of locks; joined under mu, unless closed is set
}

// Connect connects to a node or cluster. The address lists one or more seed brokers as
// "margay://host:port[,host:port...]"; the other brokers are discovered. Use the scheme
// "margay+tls://" for TLS over TCP on the same port number. Scheme and port are optional, and the
// address may be empty with [WithContext].
//
// Connect returns when one broker has accepted the credential. It retries until ctx ends, or for
// [DefaultConnectTimeout] if ctx has no deadline.
func Connect(ctx context.Context, address string, opts ...Option) (*Client, error) {
	cfg, err := newConfig(address, opts)
	if err != nil {
		return nil, err
	}
	limiter := logs.New(cfg.logger)
	cfg.logger = limiter.Logger()
	c := &Client{
		cfg: *cfg, logs: limiter, rng: backoff.NewRand(cfg.rng), budget: publishBuffer{Weighted: semaphore.NewWeighted(cfg.bufferBytes)},
		publishers: map[*Publisher]struct{}{}, subscriptions: map[*Subscription]struct{}{},
		wills:     map[*LastRecord]struct{}{},
		consumers: map[*Consumer]struct{}{}, watchLanes: map[batch.LogID]*watchLane{},
	}
	if cfg.apiKey != "" {
		if c.http, err = control.NewClient(control.ClientConfig{
			Address: cfg.httpURL, APIKey: cfg.apiKey, TLS: cfg.tls, CA: cfg.ca, UserAgent: clientName,
			OnMembers: cfg.onMembers, OnCA: cfg.onCA, Dial: cfg.httpConn,
		}); err != nil {
			return nil, err
		}
		c.cfg.credential = newCachedCredential(apiKeySource(c.http))
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultConnectTimeout)
	defer cancel()
	c.router, err = routing.Connect(ctx, link.Config{
		Addresses: cfg.addresses, More: c.moreSeeds, Dial: c.dial, Credential: c.linkCredential(),
		Client: clientName, Pacer: link.NewPacer(cfg.dialTimeout, c.rng), Rand: c.rng, Logger: cfg.logger,
	})
	if err != nil {
		limiter.Close()
		return nil, c.blameControlPlane(err)
	}
	c.retryCap = backoff.Cap
	if c.router.Clustered() {
		c.retryCap = clusterRetryCap
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.caller, c.gets, c.awaits = newCaller(c), newCaller(c), newCaller(c)
	c.gets.combinesGets = true
	return c, nil
}

// ConnectNamed connects using the context file margay/contexts/NAME.yaml in the user's
// configuration directory. Options override the file.
func ConnectNamed(ctx context.Context, name string, opts ...Option) (*Client, error) {
	k, err := contexts.Load(name)
	if err != nil {
		return nil, err
	}
	return Connect(ctx, "", append([]Option{WithContext(*k)}, opts...)...)
}

// ConnectDefault connects using the context that the margay command would use: the name or file in
// MARGAY_CONTEXT, or else the current one. Options override it; MARGAY_ADDRESS, MARGAY_TOKEN and
// MARGAY_CA do not. If there is no such context, the error is [ErrNotFound].
func ConnectDefault(ctx context.Context, opts ...Option) (*Client, error) {
	k, err := contexts.Default()
	if err != nil {
		return nil, err
	}
	return Connect(ctx, "", append([]Option{WithContext(*k)}, opts...)...)
}

func newConfig(address string, opts []Option) (*config, error) {
	cfg := &config{
		bufferBytes: DefaultBufferBytes,
		tenant:      control.DefaultTenant, namespace: control.DefaultNamespace,
		publisher: publisherConfig{deliveryTimeout: DefaultDeliveryTimeout}, subscribeTimeout: DefaultRequestTimeout,
		dialTimeout: DefaultDialTimeout, now: time.Now,
	}
	if address != "" {
		addresses, err := parseAddress(address)
		if err != nil {
			return nil, err
		}
		cfg.addresses = addresses
	}
	for _, o := range opts {
		o.apply(cfg)
	}
	if len(cfg.addresses) == 0 {
		cfg.fail("no broker address was given")
	}
	if err := cfg.publisher.check(); err != nil {
		cfg.problems = append(cfg.problems, errors.New(err.Message))
	}
	if len(cfg.problems) > 0 {
		return nil, code.New(code.BadRequest, "connect: %w", errors.Join(cfg.problems...))
	}
	if cfg.rng == nil {
		var seed [32]byte
		_, _ = crand.Read(seed[:]) // never fails: the runtime ends the process when the system has no randomness
		cfg.rng = rand.New(rand.NewChaCha8(seed))
	}
	if cfg.tls == nil {
		cfg.tls = &tls.Config{MinVersion: tls.VersionTLS13}
	}
	return cfg, nil
}

func (c *Client) backoff() backoff.Backoff {
	return backoff.Backoff{Rand: c.rng, Base: backoff.Base, Cap: c.retryCap}
}

// dial connects with the transport that the address names.
func (c *Client) dial(ctx context.Context, address string, options link.DialOptions) (session.Conn, error) {
	conn, err := c.dialAddress(ctx, address, options)
	if dns, unresolved := errors.AsType[*net.DNSError](err); unresolved {
		if published := c.dialPublished(ctx, dns.Name, options); published != nil {
			return published, nil
		}
	}
	return conn, err
}

// publishedDialTimeout bounds the wait for a loopback port whose container has stopped.
const publishedDialTimeout = time.Second

// dialPublished looks for a node among the seeds on loopback, and returns nil if none is that node. A
// container advertises its name, which its host cannot resolve, but may publish its port there.
func (c *Client) dialPublished(ctx context.Context, node string, options link.DialOptions) session.Conn {
	for _, seed := range c.cfg.addresses {
		address, err := netip.ParseAddrPort(strings.TrimPrefix(seed, schemeTLS))
		if err != nil || !address.Addr().IsLoopback() {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, publishedDialTimeout)
		conn, err := c.dialAddress(attempt, seed, options)
		cancel()
		if err != nil {
			continue
		}
		// Several nodes' certificates may cover one host name, but only one is issued to the node.
		if cert := session.PeerCertificate(conn); cert != nil && cert.Subject.CommonName == node {
			return conn
		}
		_ = conn.Close(code.Closed, "another broker is wanted") // nothing was sent
	}
	return nil
}

func (c *Client) dialAddress(ctx context.Context, address string, options link.DialOptions) (session.Conn, error) {
	hostPort, overTLS := strings.CutPrefix(address, schemeTLS)
	if dial := c.cfg.local[hostPort]; dial != nil {
		return dial(ctx)
	}
	tc := c.cfg.tls.Clone()
	if c.http != nil {
		tc.RootCAs = cmp.Or(c.http.LearnedRoots(), tc.RootCAs)
	}
	if tc.ServerName == "" {
		host, _, err := net.SplitHostPort(hostPort)
		if err != nil {
			return nil, code.New(code.BadRequest, "address %q: %w", address, err)
		}
		tc.ServerName = host
	}
	cfg := session.Config{
		KeepAlive: keepAlive, Idle: maxIdle, ConnWindow: connWindow, MaxConnWindow: connWindow, Logger: c.cfg.logger,
		LaneWindow: 1 << 20, Queued: options.Queued,
		HandshakeTimeout: options.Timeout, ConnectTimeout: options.Timeout / 2, // as for silence over QUIC
	}
	if overTLS {
		cfg.Pipeline = true // the response to Hello reports a refusal
		return session.DialTLS(ctx, c.cfg.tcpConn, hostPort, tc, cfg)
	}
	var pc net.PacketConn
	if c.cfg.packetConn != nil {
		var err error
		if pc, err = c.cfg.packetConn(ctx, address); err != nil {
			return nil, code.New(code.Unavailable, "socket for %s: %w", address, err)
		}
	}
	conn, err := session.DialQUIC(ctx, pc, hostPort, tc, cfg)
	if pc == nil {
		return conn, err
	}
	if err != nil {
		return nil, errors.Join(err, pc.Close())
	}
	return ownedConn{conn, pc}, nil
}

// ownedConn closes the socket that the application made for it.
type ownedConn struct {
	session.Conn
	pc net.PacketConn
}

func (o ownedConn) Close(c code.Code, msg string) error {
	return errors.Join(o.Conn.Close(c, msg), o.pc.Close())
}

// Ping returns nil once any broker has responded on an authenticated connection. It needs no grant, and serves
// a readiness probe. It reconnects and retries until ctx ends, or for [DefaultRequestTimeout] if ctx has no
// deadline. It does not check that a shard has a leader.
func (c *Client) Ping(ctx context.Context) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	return orNil(c.caller.call(ctx, &wire.Ping{}, &wire.Pong{}))
}

// Close closes the client and waits for its goroutines. Subscriptions and consumers end with
// [ErrClosed]. Further calls do nothing.
//
// Close first waits up to 5 s for the records of PublishAsync, PushAsync and PutAsync, and then
// commits the positions of durable subscriptions. If it cannot store a record, it logs an error and
// commits no position. Unacknowledged records fail, with class [Unknown] if they may have been
// stored. Use [Client.Drain] to choose the time limit, and to get the error.
//
// Close spends up to 2 s and eight round trips cancelling last wills. If a will's leader cannot
// be reached in that time, the will may be published.
//
// Inside a callback that runs on the client's goroutines, such as [OnStatus] or a [TokenSource], Close
// only starts closing. Call it again from another goroutine to wait.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	if c.callbacks.inside() {
		for _, p := range c.livePublishers() {
			p.refuse()
		}
		c.callbacks.closeLater(c.Close)
		return
	}
	noteUnwinding(c.liveConsumers()...)
	// A will's silent leader must not delay the commits and releases, for which Drain has little time.
	var clearing sync.WaitGroup
	clearing.Go(func() { c.willsCleared.Do(c.clearWills) })
	// Readers stop before the publishers, or they would consume records whose results are then refused.
	for _, s := range c.liveSubscriptions() {
		s.callbacks.closing.Store(true)
	}
	c.closeConsumers()
	c.flushOnClose()
	c.closeDurable()
	stopPublishers(c.ctx, c.livePublishers()...)
	clearing.Wait()
	c.cancel()
	for _, s := range c.liveSubscriptions() {
		s.Close()
	}
	for _, l := range c.liveWatchLanes() {
		l.wg.Wait()
	}
	c.background.Wait()
	c.router.Close()
	c.caller.wait()
	c.gets.wait()
	c.awaits.wait()
	if c.http != nil {
		c.http.Close()
	}
	c.logs.Close()
}

func (c *Client) livePublishers() []*Publisher {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.publishers))
}

func (c *Client) liveSubscriptions() []*Subscription {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.subscriptions))
}

func (c *Client) liveWatchLanes() []*watchLane {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.watchLanes))
}

func withDefaultTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}

func errClosed(what string) *Error { return code.New(code.Closed, "%s is closed", what) }

// DefaultPort is the broker port used if an address has none.
const DefaultPort = 7420

// Address schemes: QUIC, and TLS over TCP for networks that block UDP.
const (
	schemeQUIC = "margay://"
	schemeTLS  = "margay+tls://"
)

// parseAddress parses "margay://host:port[,host:port...]". Ports are optional. An address without a
// scheme inherits the previous one. In the result, only TLS addresses keep their scheme.
func parseAddress(s string) ([]string, *Error) {
	scheme := ""
	var addresses []string
	for part := range strings.SplitSeq(strings.TrimSuffix(s, "/"), ",") {
		part = strings.TrimSpace(part)
		if rest, ok := strings.CutPrefix(part, schemeQUIC); ok {
			scheme, part = "", rest
		} else if rest, ok := strings.CutPrefix(part, schemeTLS); ok {
			scheme, part = schemeTLS, rest
		}
		hostPort, why := parseHostPort(strings.TrimSuffix(part, "/"))
		if why != "" {
			return nil, code.New(code.BadRequest, "address %q: %s: want %[3]shost:port[,host:port], or %[4]s for TLS over TCP", s, why, schemeQUIC, schemeTLS)
		}
		addresses = append(addresses, scheme+hostPort)
	}
	return addresses, nil
}

func parseHostPort(s string) (hostPort, why string) {
	if strings.Contains(s, "://") {
		return "", "unknown scheme"
	}
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		// Without a port: a name, an IPv4 address, or an IPv6 address with or without its brackets.
		host, port = strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"), strconv.Itoa(DefaultPort)
		if strings.Contains(host, ":") && net.ParseIP(host) == nil {
			return "", "cannot tell host from port"
		}
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", "port is not a number from 1 to 65535"
	}
	if host == "" || strings.ContainsAny(host, "/@?# ") {
		return "", "no host"
	}
	return net.JoinHostPort(host, port), ""
}

// seedSourceTimeout leaves [Connect] time for the seeds if their source hangs.
const seedSourceTimeout = 2 * time.Second

// SeedSource returns the current addresses of a cluster's brokers, as host:port. It must be safe for
// concurrent use.
type SeedSource func(ctx context.Context) ([]string, error)

// WithSeedSource sets where the client finds further seeds if none of its own responds. They use the
// transport of the first seed. If the seeds and an API key come from [WithContext], the default is to
// ask the control plane. Otherwise there is no source.
func WithSeedSource(source SeedSource) Option {
	return option(func(c *config) { c.seedSource = source })
}

// moreSeeds returns the addresses from the seed source, in the form that [Client.dial] takes.
func (c *Client) moreSeeds(ctx context.Context) (seeds []string) {
	source := c.cfg.seedSource
	if source == nil && c.cfg.contextSeeds && c.http != nil {
		source = c.http.BrokerAddresses
	}
	if source == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, seedSourceTimeout)
	defer cancel()
	var addresses []string
	var err error
	c.callbacks.run(func() { addresses, err = source(ctx) })
	if err != nil {
		c.cfg.logger.Debug("cannot find further seeds", "error", err)
		return nil
	}
	scheme := schemeQUIC
	if strings.HasPrefix(c.cfg.addresses[0], schemeTLS) {
		scheme = schemeTLS
	}
	for _, address := range addresses {
		if !strings.Contains(address, "://") {
			address = scheme + address
		}
		parsed, err := parseAddress(address)
		if err != nil {
			c.cfg.logger.Warn("ignoring a seed", "error", err)
		}
		seeds = append(seeds, parsed...)
	}
	return seeds
}
