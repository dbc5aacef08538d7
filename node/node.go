// SPDX-License-Identifier: Apache-2.0

// Package node assembles a Margay server on one data directory. By default that is a broker with an
// embedded control plane, as `margay serve` and margaytest run it. With [Config.Cluster] it is one
// broker of a cluster, as `margay broker` runs it.
package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"margay.dev/broker"
	"margay.dev/broker/shard"
	"margay.dev/node/internal/filepool"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/httpserver"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Config configures a node. Dir is required. Empty addresses take free loopback ports.
type Config struct {
	Dir          string
	Listen, HTTP string // host:port; port 0 takes a free one
	NoTCP        bool   // clients over QUIC only; otherwise over TLS too, on the TCP port of the same number
	Logger       *slog.Logger
	Level        *slog.LevelVar // the level of Logger; if nil, it cannot be changed while the node runs
	Version      string
	Grace        time.Duration // time allowed for an orderly shutdown; default 1 s
	Wall         func() time.Time
	// Steady is the clock that time passes by if Wall steps; see [broker.Config.Steady]. If both are
	// nil, it is the monotonic clock. If only Wall is set, its steps are followed.
	Steady      func() time.Time
	FS          vfs.FS // default the operating system's; the catalog always uses that
	Sockets     Sockets
	Session     session.Config
	Limits      broker.Limits
	LostLimit   int64  // see [storage.Dir.LimitLost]; default 1 GiB
	JournalSize int64  // see [storage.JournalOptions.Bytes]; default 32 MiB, and negative for no journal
	Reserve     uint64 // bytes of the disk that records may not take; default 8 MiB
	FlushSlots  int    // concurrent flushes; default 16
	KeyBytes    int64  // memory for the key indexes of all shards; default 1 GiB
	GroupBytes  int64  // memory for the consumer groups of all shards; default 256 MiB
	MemoryLimit int64  // bytes that the process may use; work is refused before that. 0 for no limit
	ShardLimits shard.Limits
	Sealed      int        // descriptors for reading sealed segments; default by the limit of the process
	Ready       func(Info) // called once, when the node serves

	// StopTimeout, if set, is when the caller will abandon a shutdown. The handover of shards leaves time
	// for the rest. Stopping, if set, is called when a shutdown begins, with the number of open shards.
	StopTimeout time.Duration
	Stopping    func(shards int)

	// TimeZones is [broker.Config.TimeZones].
	TimeZones string
	// MaxFormat holds the format version of the node, or of its cluster, at or below this one. That keeps
	// the way back to an earlier release open. Zero sets no limit.
	MaxFormat control.Format

	// ScrubRate and ScrubInterval are as in [broker.Config]. By default there is no scrub.
	ScrubRate     int64
	ScrubInterval time.Duration

	// Advertise is the HOST or HOST:PORT that clients dial. The default is the address of Listen. If
	// that is a wildcard, a single node advertises 127.0.0.1, and a cluster's broker the first host
	// in its certificate.
	Advertise string
	TLS       TLS
	Cluster   *Cluster // nil for a single node
	Kafka     *Kafka   // nil to serve no Kafka clients
	Tier      Tier
	// Membership, if set, lets a node without Cluster invite others and join them.
	Membership *Membership

	// Frontend, if set, is called once before a single node serves.
	Frontend func(Backend) (Frontend, error)
	// Listeners open further sources of client connections, such as another protocol's adapter.
	// Each is called once before the node serves. The broker accepts from the result as from its
	// own listeners, and the node closes it.
	Listeners []func(context.Context, Host) (session.Listener, error)
}

// Sockets opens a node's listeners. Tests supply a simulated network.
type Sockets interface {
	ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error)
	Listen(ctx context.Context, network, address string) (net.Listener, error)
}

// Info describes a node that is ready. A cluster's broker has no Context and no Issue.
type Info struct {
	Address string          // advertised to clients
	Listen  string          // the address that is bound
	TCP     bool            // the node also accepts clients over TLS, on the TCP port of the same number
	HTTP    string          // base URL of probes, metrics and a single node's control plane
	Kafka   string          // advertised to Kafka clients; empty without [Config.Kafka]
	Context control.Context // how to reach it; holds the API key
	Member  string          // the node's name if it is in a cluster of joined nodes
	Fresh   bool            // the directory was new
	// Issue signs a token with the node's key.
	Issue func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error)
	// ReloadCertificates reads the server's certificate again and reports whether it changed.
	// Open connections are unaffected. After an error the old certificate stays in use.
	ReloadCertificates func() (bool, error)
}

// Run serves until ctx ends, then shuts down: readiness fails, subscribers receive their resume
// positions, accepted writes are flushed and acknowledged, and connections close. Run returns after
// all of its goroutines.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Membership != nil && cfg.Cluster == nil {
		return runWithMembership(ctx, cfg)
	}
	return (&node{cfg: cfg}).run(ctx)
}

func (n *node) run(ctx context.Context) error {
	ctx, n.restart = context.WithCancel(ctx)
	defer n.restart()
	if err := n.open(ctx); errors.Is(err, errFounding) {
		return n.close()
	} else if err != nil {
		return errors.Join(err, n.close())
	}
	return errors.Join(n.serve(ctx), n.close())
}

type node struct {
	cfg       Config
	fresh     bool
	dir       *storage.Dir
	clients   clientSockets
	tcp       net.Listener
	role      role
	front     Frontend
	listeners []listener
	address   string   // advertised to clients
	own       *keyPair // the operator's certificate, or nil
	serving   []session.Listener
	inMemory  session.Stats  // counts the frontend's connections
	files     *filepool.Pool // cfg.FS, for everything that touches segments
	broker    *broker.Broker
	registry  *prometheus.Registry
	perLog    *prometheus.Registry // metrics of each log, which are too costly to gather for each status
	health    *health
	tier      tiering
	id        storage.Identity
	started   time.Time

	restart      context.CancelFunc // ends this run of a node that is to become a cluster
	postponed    bool               // the previous run failed to do so
	awaitedNodes int                // if this process began with peers but no cluster, the size at which that has formed
}

// role is the part of a node that differs between a single node and a cluster's broker.
type role interface {
	// identify returns the identity to open the directory with, given the stored one (zero if the
	// directory is new). It writes nothing.
	identify(stored storage.Identity) (storage.Identity, error)
	// wildcardHost returns the host to advertise for a wildcard listener.
	wildcardHost() string
	// newResetKey returns the stateless reset key for a directory that has none.
	newResetKey() [32]byte
	// open connects to the control plane and completes the broker's configuration.
	open(ctx context.Context, cfg *broker.Config, resetKey *[32]byte) error
	// run does background work until ctx ends, which is after the broker has stopped.
	run(ctx context.Context) error
	serverTLS() *tls.Config
	reloadCertificate() (bool, error)
	certificateExpiry() time.Time
	// api serves the HTTP routes other than probes, metrics and profiles.
	api() http.Handler
	checks() []control.StatusCheck
	describe(*Info)
	close() error
}

func (n *node) defaults() {
	c := &n.cfg
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	if c.Sockets == nil {
		c.Sockets = &net.ListenConfig{}
	}
	if c.Listen == "" {
		c.Listen = "127.0.0.1:0"
	}
	if c.HTTP == "" {
		c.HTTP = "127.0.0.1:0"
	}
	if c.Wall == nil {
		c.Wall = time.Now
		if c.Steady == nil {
			c.Steady = time.Now
		}
	}
}

// open validates before it writes, so a busy port or a foreign catalog leaves the directory unchanged.
func (n *node) open(ctx context.Context) error {
	n.defaults()
	if err := n.cfg.Tier.Validate(); err != nil {
		return err
	}
	n.listeners = newListeners(n)
	n.role = &standalone{node: n}
	if n.cfg.Cluster != nil {
		n.role = &member{node: n, Cluster: *n.cfg.Cluster}
	} else if n.cfg.Membership != nil {
		if err := n.chooseRole(ctx); err != nil {
			return err
		}
	}
	id, err := storage.ReadIdentity(n.cfg.FS, n.cfg.Dir)
	if n.fresh = errors.Is(err, storage.ErrNotExist); err != nil && !n.fresh {
		return err
	}
	if err := n.checkMaxFormat(); err != nil {
		return err
	}
	if id, err = n.role.identify(id); err != nil {
		return err
	}
	if err := n.bind(ctx); err != nil {
		return err
	}
	if n.cfg.TLS.Cert != "" {
		n.own = &keyPair{files: n.cfg.TLS, host: hostOf(n.address), wall: n.cfg.Wall}
		if err := n.own.load(); err != nil {
			return err
		}
	}
	n.files = filepool.New(n.cfg.FS, n.cfg.Logger)
	if n.dir, err = storage.OpenDir(n.files, n.cfg.Dir, id); err != nil {
		return err
	}
	n.dir.LimitLost(n.cfg.LostLimit)
	n.dir.Journal().Configure(storage.JournalOptions{Bytes: n.cfg.JournalSize, Logger: n.cfg.Logger})
	n.id, n.started = id, n.cfg.Wall()
	n.registry, n.perLog = NewRegistry(n.cfg.Version), prometheus.NewRegistry()
	n.health = newHealth(n.registry)
	return n.openBroker(ctx)
}

// bind takes the ports for clients, HTTP and the further listeners.
func (n *node) bind(ctx context.Context) (err error) {
	if n.clients, err = listenForClients(ctx, n.cfg.Sockets, n.cfg.Listen, !n.cfg.NoTCP); err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	if n.tcp, err = n.cfg.Sockets.Listen(ctx, "tcp", n.cfg.HTTP); err != nil {
		return fmt.Errorf("listen for HTTP: %w", err)
	}
	n.address = advertised(n.cfg.Advertise, n.clients.address(), n.role.wildcardHost())
	for _, l := range n.listeners {
		if err := l.bind(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) openBroker(ctx context.Context) (err error) {
	d := divide(descriptorLimit(), n.cfg.Sealed, n.clients.tcp != nil)
	if d.limit > 0 && d.limit < 1024 {
		n.cfg.Logger.Warn("the open file limit is low; further shards will share descriptors, so raise it with ulimit -n", "limit", d.limit, "logs", d.logs)
	}
	sc := n.cfg.Session
	sc.Logger = n.cfg.Logger
	sc.MaxConns = transportConnections(n.cfg.Limits.Connections)
	sc.MaxSockets = d.lanes
	if sc.ResetKey, err = resetKey(vfs.OS(), n.cfg.Dir, n.role.newResetKey()); err != nil {
		return err
	}
	cfg := broker.Config{
		Node: n.id.Node, Cluster: n.id.Cluster, FS: n.files, Dir: n.dir,
		Wall: n.cfg.Wall, Steady: n.cfg.Steady, Logger: n.cfg.Logger, Registerer: n.registry, ShardRegisterer: n.perLog, Grace: n.cfg.Grace,
		Sealed: d.sealed, Reserve: n.cfg.Reserve, FlushSlots: n.cfg.FlushSlots, KeyBytes: n.cfg.KeyBytes,
		GroupBytes: n.cfg.GroupBytes, MemoryLimit: n.cfg.MemoryLimit, ShardLimits: n.cfg.ShardLimits, TimeZones: n.cfg.TimeZones,
		Limits: n.cfg.Limits, KeepAlive: sc.KeepAlive, Idle: sc.Idle,
		ScrubRate: n.cfg.ScrubRate, ScrubInterval: n.cfg.ScrubInterval,
	}
	for _, l := range n.listeners {
		l.configure(&d, &cfg)
	}
	if err := n.openTier(&cfg); err != nil {
		return err
	}
	if err := n.role.open(ctx, &cfg, sc.ResetKey); err != nil {
		return err
	}
	if err := n.openFrontend(&d); err != nil {
		return err
	}
	n.tcp = netutil.LimitListener(n.tcp, d.http)
	n.files.SetLimit(d.logs)
	if err := n.listen(sc); err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	if err := n.openListeners(ctx); err != nil {
		return err
	}
	cfg.Listeners = n.serving
	n.broker, err = broker.New(cfg)
	return err
}

// serverTLS returns the TLS configuration for clients and HTTP.
func (n *node) serverTLS() *tls.Config {
	if n.own != nil {
		return n.own.config()
	}
	return n.role.serverTLS()
}

func (n *node) reloadCertificates() (bool, error) {
	changed, err := n.role.reloadCertificate()
	if n.own != nil {
		ownChanged, ownErr := n.own.reload()
		changed, err = changed || ownChanged, errors.Join(err, ownErr)
	}
	if err != nil {
		n.health.refusedReloads.Inc()
	}
	return changed, err
}

// transportConnections is how many connections the transport takes: some more than the broker serves, so that those
// beyond its limit are told so. Beyond these, handshakes are refused, which costs a packet each.
func transportConnections(limit int) int {
	if limit <= 0 {
		limit = broker.DefaultConnections
	}
	return limit + max(32, limit/16)
}

func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// plainHTTP says whether HTTP goes without TLS: on a loopback address only.
func (n *node) plainHTTP() bool {
	a, ok := n.tcp.Addr().(*net.TCPAddr)
	return ok && a.IP.IsLoopback()
}

func (n *node) url() string {
	if n.plainHTTP() {
		return "http://" + n.tcp.Addr().String()
	}
	host := hostOf(n.address)
	if n.cfg.Advertise == "" && !isWildcard(n.cfg.HTTP) {
		host = "" // the listener's own
	}
	return "https://" + advertised(host, n.tcp.Addr().String(), "")
}

// serve runs the parts. HTTP is up before recovery starts, so that probes can tell slow from dead.
func (n *node) serve(ctx context.Context) error {
	web := &http.Server{
		Handler: n.routes(), ReadHeaderTimeout: 10 * time.Second, ReadTimeout: httpserver.ReadTimeout, WriteTimeout: httpserver.WriteTimeout,
		IdleTimeout: 2 * time.Minute, MaxHeaderBytes: httpserver.MaxHeaderBytes, ErrorLog: httpserver.ErrorLog(n.cfg.Logger),
		HTTP2: &http.HTTP2Config{WriteByteTimeout: 30 * time.Second},
	}
	g, ctx := errgroup.WithContext(ctx)
	brokerRuns, brokerStopped := context.WithCancel(context.WithoutCancel(ctx))
	leading, handedOver := context.WithCancel(context.WithoutCancel(ctx))
	g.Go(func() error { return n.role.run(brokerRuns) })
	g.Go(func() error {
		defer brokerStopped()
		return n.broker.Run(leading)
	})
	g.Go(func() error {
		defer handedOver()
		<-ctx.Done()
		n.beginStop(brokerRuns)
		return nil
	})
	g.Go(func() error {
		n.tendTier(ctx)
		return nil
	})
	g.Go(func() error { return n.serveHTTP(web) })
	if n.tier.checker != nil {
		g.Go(func() error {
			n.tier.checker.KeepPresence(brokerRuns)
			return nil
		})
	}
	if n.tier.watched() {
		g.Go(func() error {
			n.tier.checker.Run(ctx)
			return nil
		})
	}
	for _, l := range n.listeners {
		g.Go(func() error { return l.serve(brokerRuns) })
	}
	g.Go(func() error {
		select {
		case <-n.broker.Ready():
			if n.cfg.Ready != nil {
				n.cfg.Ready(n.info())
			}
			close(n.health.announced)
			n.health.ready.Store(true) // after Ready, which writes the context
			n.cfg.Logger.Info("ready", "version", n.cfg.Version, "node", n.dir.Node(), "start", n.dir.Starts(), "address", n.address, "tcp", n.clients.tcp != nil, "http", n.url())
		case <-ctx.Done():
		}
		<-ctx.Done()
		n.health.ready.Store(false)
		<-brokerRuns.Done() // the catalog answers until the last shard is closed
		stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), 500*time.Millisecond)
		defer cancel()
		if err := web.Shutdown(stop); err != nil {
			_ = web.Close() // requests that do not end in time are cut off
		}
		return nil
	})
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (n *node) info() Info {
	info := Info{
		Address: n.address, Listen: n.clients.address(), TCP: n.clients.tcp != nil, HTTP: n.url(),
		Fresh: n.fresh, ReloadCertificates: n.reloadCertificates,
	}
	n.role.describe(&info)
	for _, l := range n.listeners {
		l.describe(&info)
	}
	return info
}

func (n *node) serveHTTP(web *http.Server) error {
	var err error
	if n.plainHTTP() {
		err = web.Serve(n.tcp)
	} else {
		web.TLSConfig = n.serverTLS()
		err = web.ServeTLS(n.tcp, "", "")
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve HTTP: %w", err)
}

// close releases everything that open acquired, the directory last.
func (n *node) close() error {
	var errs []error
	for _, l := range n.serving {
		errs = append(errs, closed(l.Close()))
	}
	errs = append(errs, n.clients.close())
	for _, l := range n.listeners {
		errs = append(errs, l.close())
	}
	if n.tcp != nil {
		errs = append(errs, closed(n.tcp.Close()))
	}
	errs = append(errs, n.role.close(), n.tier.close())
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	return errors.Join(errs...)
}

// closed ignores the error of closing twice.
func closed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
