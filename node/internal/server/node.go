// SPDX-License-Identifier: Apache-2.0

// Package server opens, runs and closes what all nodes have: the data directory, the ports and the
// broker. A [Role] supplies the control plane and the certificate, and each [Listener] a further
// protocol. This package imports neither.
package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/net/netutil"

	"margay.dev/broker"
	"margay.dev/controlplane"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/filepool"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/metrics"
	"margay.dev/node/internal/sockets"
	"margay.dev/node/internal/spool"
	"margay.dev/node/internal/status"
	"margay.dev/node/internal/tiering"
	"margay.dev/node/internal/web"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// ErrRestart is returned by a [Role.Open] that ends the run without a failure. [Node.Run] then returns nil.
var ErrRestart = errors.New("the node is restarting in another role")

// Node is one run of a server. Its exported fields are for its role and its listeners. They are
// grouped by the step that sets them, and do not change afterwards.
type Node struct {
	// Config has its defaults. The role may change it up to [Role.Identify], and a listener in
	// [Listener.Bind].
	Config    Config
	Listeners []Listener

	// These fields are set before [Role.Identify].
	Role    Role
	Restart context.CancelFunc // ends this run, so that the node can start again as a cluster
	Fresh   bool               // the data directory is new

	// Address is advertised to clients. It is set before [Listener.Bind].
	Address string

	// ID is set before [Role.CheckCluster].
	ID storage.Identity

	// These fields are set before [Role.Open].
	Dir          *storage.Dir
	OperatorCert *keypair.Pair // the operator's own certificate for clients, or nil
	Registry     *prometheus.Registry
	LogRegistry  *prometheus.Registry // metrics of each log, which are too costly to gather for each status
	Guard        *web.Guard
	Tier         *tiering.Tier

	// Audit records destructive commands. It is set before [Listener.Open].
	Audit *spool.Spool

	// These fields are set before [Role.Run].
	Frontend frontend.Frontend
	Broker   *broker.Broker

	clients  sockets.Pair       // the ports for native clients
	http     net.Listener       // the HTTP port
	serving  []session.Listener // the sources from which the broker accepts connections
	inMemory session.Stats      // counts the frontend's connections
	files    *filepool.Pool     // wraps Config.FS for everything that touches segments

	status         *status.Node
	started        time.Time
	ready          atomic.Bool        // the node has started and is not stopping
	announced      chan struct{}      // closed once Config.Ready has returned
	refusedReloads prometheus.Counter // counts the certificate reloads that failed
}

// New applies the defaults and validates the configuration. It does no I/O.
func New(cfg Config) (*Node, error) {
	cfg.setDefaults()
	if err := controlplane.ValidateMaxFormat(cfg.MaxFormat); err != nil {
		return nil, err
	}
	if err := cfg.Tier.Validate(); err != nil {
		return nil, err
	}
	n := &Node{Config: cfg, announced: make(chan struct{})}
	for _, create := range cfg.Listeners {
		n.Listeners = append(n.Listeners, create(n))
	}
	return n, nil
}

// Run opens the node in a role, serves until ctx ends or Restart is called, and closes the node. It
// may be called once.
func (n *Node) Run(ctx context.Context, role Role) error {
	n.Role = role
	ctx, n.Restart = context.WithCancel(ctx)
	defer n.Restart()
	err := n.open(ctx)
	switch {
	case errors.Is(err, ErrRestart):
		err = nil
	case err == nil:
		err = n.serve(ctx)
	}
	return errors.Join(err, n.close())
}

// open validates before it writes, so a busy port, a foreign catalog or a cluster of an earlier format version
// leaves the directory unchanged.
func (n *Node) open(ctx context.Context) error {
	id, err := storage.ReadIdentity(n.Config.FS, n.Config.Dir)
	n.Fresh = errors.Is(err, storage.ErrNotExist)
	if err != nil && !n.Fresh {
		return err
	}
	if err := n.checkMaxFormat(); err != nil {
		return err
	}
	if n.ID, err = n.Role.Identify(id); err != nil {
		return err
	}
	if err := n.bind(ctx, n.Role.WildcardHost()); err != nil {
		return err
	}
	if n.Config.TLS.Cert != "" {
		if n.OperatorCert, err = keypair.Load(n.Config.TLS, hostport.Host(n.Address), n.Config.Wall); err != nil {
			return err
		}
	}
	// The check may wait for the control plane, which must not delay the refusal of another node's directory.
	if n.Fresh || (id.Node == n.ID.Node && id.Cluster == n.ID.Cluster) {
		if err := n.Role.CheckCluster(ctx); err != nil {
			return err
		}
	}
	n.files = filepool.New(n.Config.FS, n.Config.Logger)
	if n.Dir, err = storage.OpenDir(n.files, n.Config.Dir, n.ID); err != nil {
		return err
	}
	n.Dir.LimitLost(n.Config.LostLimit)
	n.Dir.Journal().Configure(storage.JournalOptions{Bytes: n.Config.JournalSize, Logger: n.Config.Logger})
	n.started = n.Config.Wall()
	n.Registry = metrics.NewRegistry(n.Config.Version)
	n.LogRegistry = prometheus.NewRegistry()
	n.refusedReloads = newRefusedReloads(n.Registry)
	n.Guard = &web.Guard{Broker: n.currentBroker, Logger: n.Config.Logger, Wall: n.Config.Wall}
	if err := n.openBroker(ctx); err != nil {
		return err
	}
	n.status = n.newStatus()
	return nil
}

// currentBroker is for the parts that are configured before the broker exists.
func (n *Node) currentBroker() *broker.Broker { return n.Broker }

func (n *Node) openBroker(ctx context.Context) (err error) {
	d := descriptors.Divide(descriptors.ProcessLimit(), n.Config.Broker.Sealed, n.clients.TCP != nil)
	if wanted := n.Config.Session.MaxSockets; wanted > 0 && n.clients.TCP != nil {
		if d.SetLanes(wanted); d.Lanes < wanted {
			n.Config.Logger.Warn("the open file limit does not allow limits.tls_sockets; raise it with ulimit -n", "limit", d.Limit, "sockets", d.Lanes)
		}
	}
	if n.Role.Cluster() != nil {
		d.TakePeers()
	}
	if d.Limit > 0 && d.Limit < 1024 {
		n.Config.Logger.Warn("the open file limit is low; further shards will share descriptors, so raise it with ulimit -n", "limit", d.Limit, "logs", d.Logs)
	}
	sc := n.Config.Session
	sc.Logger = n.Config.Logger
	sc.MaxConns = transportConnections(n.Config.Broker.Limits.Connections)
	sc.MaxSockets = d.Lanes
	sc.MaxWaiting = waitingHandshakes(sc, n.Config.Broker.MemoryLimit)
	if sc.ResetKey, err = datadir.ResetKey(vfs.OS(), n.Config.Dir, n.Role.NewResetKey()); err != nil {
		return err
	}
	cfg := n.brokerConfig(d.Sealed)
	for _, l := range n.Listeners {
		l.Configure(&d, &cfg)
	}
	n.Tier, err = tiering.Open(n.Config.Tier, tiering.Host{
		Node:       n.ID.Node,
		DataDir:    n.Config.Dir,
		FS:         n.Config.FS,
		Single:     n.Role.Cluster() == nil,
		Registerer: n.Registry,
		Broker:     n.currentBroker,
	})
	if err != nil {
		return err
	}
	n.Tier.Configure(&cfg)
	if err := n.Role.Open(ctx, &cfg, sc.ResetKey); err != nil {
		return err
	}
	n.Audit = spool.Open(spool.Config{
		FS:         n.Config.FS,
		Dir:        n.Config.Dir,
		Node:       n.ID.Node,
		Send:       n.Role.ControlPlane().RecordAudit,
		Wall:       n.Config.Wall,
		Logger:     n.Config.Logger,
		Registerer: n.Registry,
	})
	cfg.Audit = n.Audit.Begin
	if err := n.openFrontend(&d); err != nil {
		return err
	}
	n.http = netutil.LimitListener(n.http, d.HTTP)
	n.files.SetLimit(d.Logs)
	if err := n.listen(sc); err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	if err := n.openListeners(ctx); err != nil {
		return err
	}
	cfg.Listeners = n.serving
	n.Broker, err = broker.New(cfg)
	return err
}

// brokerConfig adds the node's own parts to the operator's settings.
func (n *Node) brokerConfig(sealed int) broker.Config {
	cfg := n.Config.Broker
	cfg.Node = n.ID.Node
	cfg.Cluster = n.ID.Cluster
	cfg.FS = n.files
	cfg.Dir = n.Dir
	cfg.Sealed = sealed
	cfg.Wall = n.Config.Wall
	cfg.Logger = n.Config.Logger
	cfg.Registerer = n.Registry
	cfg.ShardRegisterer = n.LogRegistry
	cfg.KeepAlive = n.Config.Session.KeepAlive
	cfg.Idle = n.Config.Session.Idle
	cfg.PeerGrant = SchemasGrant() // this broker may lead that cache, even if only others serve the registry
	return cfg
}

// close releases everything that open acquired, the directory last.
func (n *Node) close() error {
	errs := []error{n.closePorts(), n.Role.Close()}
	if n.Audit != nil {
		n.Audit.Close()
	}
	if n.Tier != nil {
		errs = append(errs, n.Tier.Close())
	}
	if n.Dir != nil {
		errs = append(errs, n.Dir.Close())
	}
	return errors.Join(errs...)
}

// Formats returns the format versions that this process supports.
func (n *Node) Formats() control.FormatRange { return control.SupportedFormats(n.Config.MaxFormat) }

// checkMaxFormat refuses a limit that comes too late. Accepting it would promise a way back that is closed.
func (n *Node) checkMaxFormat() error {
	if n.Fresh || n.Config.MaxFormat == 0 {
		return nil
	}
	recorded, err := storage.ReadFormat(n.Config.FS, n.Config.Dir)
	if err != nil {
		return err
	}
	return controlplane.CheckMaxFormat(n.Config.MaxFormat, control.Format(recorded), "the data directory")
}

// RecordedFormat returns the format version in the data directory. It does not block.
func (n *Node) RecordedFormat() control.Format { return control.Format(n.Dir.Format()) }
