// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"margay.dev/controlplane/api"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/postgres"
	"margay.dev/controlplane/internal/raftdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/controlplane/leaderrack"
	"margay.dev/internal/durable"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// Defaults of an [InstanceConfig].
const (
	DefaultHealAfter      = 5 * time.Minute
	DefaultRebalanceAfter = 30 * time.Second
	DefaultMaxMoves       = 8
)

// InstanceConfig configures one control-plane instance of a cluster.
type InstanceConfig struct {
	// Name is the instance's name, and that of its certificate.
	Name string
	// Certs is the directory with ca.crt, NAME.crt, NAME.key and controlplane.secret.
	Certs string
	// Listener accepts TCP connections from clients and brokers. [Run] adds TLS and closes it.
	Listener net.Listener
	// Exactly one of Dir, Postgres and PostgresFile must be set. Dir holds an embedded catalog, which
	// supports one instance. Postgres is the connection string of a database that several instances
	// can share.
	Dir, Postgres string
	// PostgresFile holds such a connection string. It is read for each new connection, so the password
	// can change while the instance runs.
	PostgresFile string
	// Joined replaces those three on a joined node. Certs then needs no secret, and there is no admin key.
	Joined *MemberConfig
	// HealAfter is how long a broker may be down or full before its copies are rebuilt on others.
	// RebalanceAfter is how long all brokers must have been up before an automatic rebalance. For
	// both, zero selects the default and a negative value means never.
	HealAfter, RebalanceAfter time.Duration
	// MaxMoves bounds the moves that one broker takes part in at a time. Zero selects the default.
	MaxMoves int
	// MaxFill is the percentage of a broker's disk that automatic moves may fill, from 20 to 100. Zero
	// selects 85.
	MaxFill int
	// LeaderRacks names the racks that should lead the logs, each as [PATTERN=]RACK. A pattern is
	// [[tenant/]namespace/]name, with * as a wildcard. The first match applies, or else the rack without
	// a pattern.
	LeaderRacks []string
	// MaxFormat holds the cluster's format version at or below this one. Zero sets no limit.
	MaxFormat control.Format
	// NoHistory omits the hour of history of logs and consumers. No consumer is then marked as stuck.
	NoHistory bool
	// RestoreAdminKey makes the admin key valid again if it was revoked.
	RestoreAdminKey bool
	// Version is the release shown in the status.
	Version string
	// Logger defaults to discarding. If Level is set, the API can change it.
	Logger *slog.Logger
	Level  *slog.LevelVar
	// Wall is the clock for issuing and verifying tokens. The default is [time.Now].
	Wall func() time.Time
	// DataPlane lets the API serve consumer groups, cursors and connections. It is optional.
	DataPlane api.DataPlane
	// Gateways lists the HTTPS URLs of the cluster's gateways. The Python and TypeScript clients move
	// there if their context lists only the control plane. It is optional.
	Gateways []string
	// WrapAPI, if set, returns the handler that replaces the REST API, so that it can add routes. [Run] calls
	// it at most once.
	WrapAPI func(rest *api.API) http.Handler
	// Ready, if set, is called once the catalog is open and the API is served.
	Ready func(InstanceInfo)
	// BrokersChanged, if set, is called with the brokers' client addresses before Ready, and
	// whenever they change.
	BrokersChanged func(info InstanceInfo, addresses []string)
}

// InstanceInfo describes a running instance.
type InstanceInfo struct {
	Cluster string
	CA      []byte // PEM
	APIKey  string // the admin key, a secret
	// Issue signs a token, for code in the same process.
	Issue func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error)
	// API serves the REST API, for another listener in the same process.
	API http.Handler
	// EnsureKey returns have if it is a valid API key. Otherwise it creates or replaces the key with a
	// name, with all permissions.
	EnsureKey func(ctx context.Context, name, have string) (string, error)
	// CaughtUp returns nil if this node's copy of the catalog follows the leader's and is current, and the
	// node is not waiting for a vacant vote. Voters returns the ids of the members that vote. Both are set
	// only for a joined node.
	CaughtUp func(ctx context.Context) error
	Voters   func() []string
}

// Validate checks the name, the limits and the choice of store.
func (c *InstanceConfig) Validate() error {
	switch {
	case c.Joined != nil:
		if c.Dir+c.Postgres+c.PostgresFile != "" {
			return errors.New("a joined node has no other store")
		}
	case (c.Dir == "") == (c.Postgres+c.PostgresFile == "") || (c.Postgres != "" && c.PostgresFile != ""):
		return errors.New("exactly one of a data directory, a Postgres URL and a file with that URL is required")
	case c.Dir == "":
		if err := c.source().Check(); err != nil {
			return err
		}
	}
	if c.MaxMoves < 0 {
		return errors.New("the limit on moves must not be negative")
	}
	if c.MaxFill != 0 && (c.MaxFill < 20 || c.MaxFill > 100) {
		return errors.New("the limit on filling disks must be from 20 to 100 percent")
	}
	if _, err := leaderrack.Parse(c.LeaderRacks); err != nil {
		return fmt.Errorf("leader rack %w", err)
	}
	if err := ValidateMaxFormat(c.MaxFormat); err != nil {
		return err
	}
	return identity.CheckNode(c.Name)
}

func (c *InstanceConfig) source() postgres.Source {
	return postgres.Source{URL: c.Postgres, File: c.PostgresFile}
}

const (
	openRetry = 500 * time.Millisecond
	// checkInterval is how often an instance tests its database and rereads its certificate.
	checkInterval = time.Second
)

type instance struct {
	cfg     InstanceConfig
	cert    *identity.Node
	info    InstanceInfo
	options store.Options
	front   front
	outage  outage
	replica *raftdb.DB         // nil unless the node has joined
	key     identity.MemberKey // set with replica

	authorities authorityState // used with replica

	// Set by open.
	db     *postgres.DB // nil with the embedded store
	store  *store.Store
	issuer *identity.Issuer

	tenancy *tenancy.Service
}

// Run serves one control-plane instance until ctx ends, and then returns nil. If Postgres is down,
// the instance reports that it is not ready and keeps trying.
func Run(ctx context.Context, cfg InstanceConfig) (err error) {
	if cfg.Listener == nil {
		return errors.New("control plane: a listener is required")
	}
	in, err := newInstance(cfg)
	if err == nil && cfg.Joined != nil {
		err = in.openReplica()
	}
	if err != nil {
		return errors.Join(err, cfg.Listener.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	var serveErr error
	defer func() {
		cancel()
		tasks.Wait()
		if err = errors.Join(err, serveErr); in.store != nil {
			err = errors.Join(err, in.store.Close())
		}
	}()
	tasks.Go(func() {
		defer cancel()
		serveErr = in.serve(ctx)
	})
	if in.replica != nil {
		tasks.Go(func() { in.closeReplica(ctx) })
	}
	if in.replica != nil && cfg.Joined.AuthorityChanged != nil {
		tasks.Go(func() { in.catchUpAuthority(ctx) })
	}
	if opened, err := in.awaitCatalog(ctx); !opened {
		return err
	}
	c := coordinator.New(in.store, in.cfg.Logger, nil)
	c.Formats = control.SupportedFormats(cfg.MaxFormat)
	c.Policy = placement.Policy{
		HealAfter:      max(cmp.Or(cfg.HealAfter, DefaultHealAfter), 0),
		RebalanceAfter: max(cmp.Or(cfg.RebalanceAfter, DefaultRebalanceAfter), 0),
		MaxMoves:       cmp.Or(cfg.MaxMoves, DefaultMaxMoves),
		MaxFill:        cfg.MaxFill,
	}
	c.LeaderRacks, _ = leaderrack.Parse(cfg.LeaderRacks) // Validate has accepted them
	if in.replica != nil {
		c.Voters, c.Behind = in.replica.Voters, in.replica.Behind
		in.info.CaughtUp, in.info.Voters = in.caughtUp, in.replica.Voters
	}
	in.tenancy = &tenancy.Service{
		Store: in.store, Issuer: in.issuer, Logs: c.Logs(), Wall: in.cfg.Wall, Logger: in.cfg.Logger, AwaitBrokers: c.AwaitApplied,
		BrokerTime: c.BrokerTime, Node: in.cfg.Name,
	}
	routes, rest := in.routes(ctx, c)
	if in.db != nil {
		tasks.Go(func() { in.db.Follow(ctx, in.store) })
	}
	if in.replica != nil {
		tasks.Go(func() { in.replica.Follow(ctx, in.store) })
		tasks.Go(func() { in.keepKeyRecorded(ctx) })
		tasks.Go(func() { in.replica.Manage(ctx, in.members) })
	}
	if rotations := in.rotations(c); rotations != nil {
		tasks.Go(func() { in.followAuthority(ctx, rotations) })
	}
	tasks.Go(func() { c.Run(ctx) })
	tasks.Go(func() { c.RunPlanner(ctx) })
	if !in.cfg.NoHistory {
		tasks.Go(func() { rest.RecordHistory(ctx) })
	}
	tasks.Go(func() { in.tenancy.Run(ctx) })
	in.front.routes.Store(routes)
	in.setFault(in.writable(ctx))
	tasks.Go(func() { in.monitor(ctx) })
	in.follow(ctx)
	return nil
}

func newInstance(cfg InstanceConfig) (in *instance, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Dir == "" && cfg.Joined == nil && cfg.source().Unverified() {
		cfg.Logger.Warn("the identity of the Postgres server is not verified; add sslmode=verify-full to its URL")
	}
	in = &instance{cfg: cfg, front: front{log: cfg.Logger, joined: cfg.Joined != nil}, options: store.Options{Shared: cfg.Dir == ""}}
	if in.cert, err = identity.LoadNode(cfg.Certs, cfg.Name); err != nil {
		return nil, err
	}
	in.info = InstanceInfo{
		Cluster: in.cert.Cluster(), CA: in.cert.CA(), API: &in.front, EnsureKey: in.ensureKey,
		Issue: func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error) {
			return in.issuer.Issue(subject, tenant, grants, in.cfg.Wall().Add(life))
		},
	}
	if cfg.Joined != nil {
		return in, nil
	}
	if in.info.APIKey, err = identity.AdminKey(cfg.Certs); err != nil {
		return nil, err
	}
	key, err := identity.SealKey(cfg.Certs)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	in.options.Seal, err = cipher.NewGCMWithRandomNonce(block)
	return in, err
}

// awaitCatalog opens the catalog, waiting for the database as long as ctx lasts.
func (in *instance) awaitCatalog(ctx context.Context) (opened bool, err error) {
	for {
		err := in.open(ctx)
		if ctx.Err() == nil {
			if !errors.Is(err, catalog.ErrUnavailable) && !errors.Is(err, catalog.ErrUncertain) {
				return err == nil, err
			}
			in.setFault(err)
			if m := in.cfg.Joined; m != nil && m.Waiting != nil {
				m.Waiting(in.front.whyUnavailable())
			}
		}
		if !wait.Sleep(ctx, openRetry) {
			return false, nil
		}
	}
}

func (in *instance) open(ctx context.Context) (err error) {
	if in.store == nil {
		if in.store, err = in.openStore(ctx); err != nil {
			return err
		}
	}
	if err := in.migrateCatalog(ctx); err != nil {
		return err
	}
	if err := in.store.Bind(ctx, in.info.Cluster); err != nil {
		return err
	}
	// This comes before the admin key, because it fails if the instance has a wrong secret.
	if in.issuer, err = identity.NewIssuer(ctx, in.store, catalog.Issuer(in.info.Cluster), in.cfg.Wall); err != nil {
		return err
	}
	if in.replica != nil {
		return in.announceAddress(ctx)
	}
	admin := identity.StoredAPIKey(in.info.APIKey, store.AdminKeyName, control.DefaultTenant, []token.Grant{token.FullGrant()}, in.cfg.Wall().UTC())
	err = in.store.Transact(ctx, func(tx *store.Tx) error {
		if tx.Revoked(admin.Subject()) && !in.cfg.RestoreAdminKey {
			return nil
		}
		return tx.AddKey(admin, in.cfg.RestoreAdminKey)
	})
	if !errors.Is(err, catalog.ErrExists) {
		return err
	}
	return nil
}

func (in *instance) openStore(ctx context.Context) (_ *store.Store, err error) {
	if in.replica != nil {
		return store.Open(ctx, sharedReplica{in.replica}, in.options)
	}
	if in.cfg.source() == (postgres.Source{}) {
		if err := durable.MakeDir(in.cfg.Dir); err != nil {
			return nil, err
		}
		return boltdb.Open(filepath.Join(in.cfg.Dir, CatalogName), 0, in.options)
	}
	source := in.cfg.source()
	source.Cluster = in.info.Cluster
	if in.db, err = postgres.Open(ctx, source); err != nil {
		return nil, err
	}
	return store.Open(ctx, in.db, in.options)
}

// follow reloads the signing keys and reports the brokers after each change, until ctx ends.
func (in *instance) follow(ctx context.Context) {
	var reported string
	for first := true; ctx.Err() == nil; first = false {
		changed := in.store.Changed()
		if err := in.issuer.Reload(ctx); err != nil && ctx.Err() == nil {
			in.cfg.Logger.Error("cannot reload signing keys", "error", err)
		}
		instances, brokers := in.addresses()
		if now := fmt.Sprint(instances, brokers); now != reported {
			reported = now
			if in.cfg.BrokersChanged != nil {
				in.cfg.BrokersChanged(in.info, brokers)
			}
			if in.cfg.Joined != nil {
				in.cfg.Joined.Changed(instances, brokers)
			}
		}
		if first && in.cfg.Ready != nil {
			in.cfg.Ready(in.info)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (in *instance) writable(ctx context.Context) error {
	if in.db != nil {
		if err := in.db.Writable(ctx); err != nil {
			return err
		}
	}
	if err := in.store.CheckWrites(ctx); err != nil {
		return err
	}
	return in.store.View(ctx, func(st *store.State) error { return st.CheckCluster(in.info.Cluster) })
}

// monitor keeps readiness and the certificate up to date, until ctx ends.
func (in *instance) monitor(ctx context.Context) {
	for failing := false; ; {
		if !wait.Sleep(ctx, checkInterval) {
			return
		}
		if err := in.writable(ctx); ctx.Err() == nil {
			in.setFault(err)
		}
		changed, err := in.cert.Reload()
		if changed {
			in.cfg.Logger.Info("certificate reloaded", "expires", in.cert.Expires())
		} else if err != nil && !failing {
			in.cfg.Logger.Warn("cannot reload the certificate; keeping the current one", "error", err)
		}
		failing = err != nil
	}
}
