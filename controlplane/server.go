// SPDX-License-Identifier: Apache-2.0

// Package controlplane stores the catalog of logs, issues credentials and serves the REST API.
// Records never pass through it. [New] opens the control plane of a single node, and [Run] serves
// one instance of a cluster's.
//
// This package is not an API: it changes freely between releases.
package controlplane

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/controlplane/api"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/migrate"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/internal/brokerapi"
	"margay.dev/internal/durable"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// CatalogName is the file in Config.Dir that holds the catalog.
const CatalogName = "catalog.db"

// renewEvery is how often the server certificate is checked. It is renewed weeks before it expires.
const renewEvery = time.Hour

// Server is the control plane of a single node. It is safe for concurrent use.
type Server struct {
	cfg     Config
	cluster string
	store   *store.Store
	grantor *grantor
	certs   *identity.Certificates
	issuer  *identity.Issuer
	logs    *logs.Service
	tenancy *tenancy.Service
	brokers *coordinator.Coordinator
	handler *api.API

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Check reports whether [New] would accept dir for the cluster. It writes nothing.
func Check(dir, cluster string) error {
	return boltdb.Check(filepath.Join(dir, CatalogName), cluster)
}

// New opens the control plane, creating the catalog, keys and certificates if they are missing.
func New(ctx context.Context, cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if err := durable.MakeDir(cfg.Dir); err != nil {
		return nil, fmt.Errorf("open control plane: %w", err)
	}
	opened, err := boltdb.Open(filepath.Join(cfg.Dir, CatalogName), 0, store.Options{Wall: cfg.Wall})
	if err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, store: opened, grantor: newGrantor(opened, cfg.Dir)}
	if err := s.open(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open control plane: %w", err), opened.Close())
	}
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	s.running.Go(func() { s.renew(background) })
	s.running.Go(func() { s.tenancy.Run(background) })
	return s, nil
}

func (s *Server) open(ctx context.Context) (err error) {
	if err := checkCatalogFormat(ctx, s.store, s.cfg.MaxFormat); err != nil {
		return err
	}
	// A directory that has only lost its catalog is not new: the catalog may yet be restored.
	isNew := s.store.Head().Version == 0 && s.cfg.RecordedFormat == 0
	if s.cluster, err = s.bind(ctx); err != nil {
		return err
	}
	if isNew {
		if err := migrate.Start(ctx, s.store, control.SupportedFormats(s.cfg.MaxFormat).Max); err != nil {
			return err
		}
	}
	snap, err := s.store.Snapshot(ctx)
	if err != nil {
		return err
	}
	for _, n := range snap.Nodes {
		if n.ID != s.cfg.Node {
			return fmt.Errorf("the catalog %w node: %q, not %q", catalog.ErrForeign, n.ID, s.cfg.Node)
		}
	}
	// The catalog's spare pages let this succeed on a full disk, as they do the grants of generations.
	if err := migrate.Run(ctx, s.store, s.cluster); err != nil {
		return err
	}
	if s.cfg.Address != "" || len(snap.Nodes) == 0 {
		if err := s.store.SetNode(ctx, brokerapi.Node{ID: s.cfg.Node, Address: s.cfg.Address}); err != nil {
			return err
		}
	}
	if _, err := s.grantor.checkMark(ctx); err != nil {
		s.cfg.Logger.Warn("recording that the data directory is a copy failed; the shards stay closed until that succeeds", "error", err)
	}
	hosts := s.cfg.Hosts
	if host, _, err := net.SplitHostPort(s.cfg.Address); err == nil {
		hosts = append([]string{host}, hosts...)
	}
	s.certs, err = identity.OpenCertificates(identity.CertificateOptions{
		Dir: filepath.Join(s.cfg.Dir, "identity"), Cluster: s.cluster, Hosts: hosts, Wall: s.cfg.Wall, Logger: s.cfg.Logger,
	})
	if err != nil {
		return err
	}
	if s.issuer, err = identity.NewIssuer(ctx, s.store, catalog.Issuer(s.cluster), s.cfg.Wall); err != nil {
		return err
	}
	s.logs = &logs.Service{Store: s.store, Leader: s.cfg.Node, Wall: s.cfg.Wall}
	s.tenancy = &tenancy.Service{
		Store: s.store, Issuer: s.issuer, Logs: s.logs, Wall: s.cfg.Wall, Logger: s.cfg.Logger, AwaitBrokers: s.cfg.AwaitBroker,
		BrokerTime: s.cfg.BrokerTime, Node: s.cfg.Node,
	}
	cluster := coordinator.New(s.store, s.cfg.Logger, s.report)
	cluster.MeasureLocal, cluster.AwaitLocal = s.cfg.Measure, s.cfg.AwaitBroker
	cluster.LocalUnwell, cluster.LocalOrphans = s.cfg.Unwell, s.orphans
	cluster.Formats = control.SupportedFormats(s.cfg.MaxFormat)
	cluster.AdoptLocalFormat(ctx, s.cfg.RecordedFormat)
	cluster.WithdrawAnnounced(ctx)
	s.brokers, s.logs.Grow = cluster, cluster.Grow
	cluster.LocalStoreJobs = s.cfg.StoreJobs
	cluster.LocalTier, s.logs.CheckTier = s.cfg.Tier, cluster.CheckTier
	s.handler = api.New(api.Config{
		Tenancy: s.tenancy, Export: s.export, DataPlane: s.cfg.DataPlane,
		Logs: s.logs, Issuer: s.issuer, Wall: s.cfg.Wall, Logger: s.cfg.Logger, Level: s.cfg.Level, Status: s.cfg.Status,
		Cluster: cluster, Invitations: s.invitations(), Identity: s.store.Identity,
	})
	return nil
}

// report stands in for the heartbeat of the broker in the same process.
func (s *Server) report() brokerapi.Report {
	r := brokerapi.Report{Node: s.cfg.Node, Measures: true}
	r.Saved = s.store.Head().Version // the broker starts from this catalog
	if s.cfg.ReadOnly != nil {
		r.ReadOnly = s.cfg.ReadOnly()
	}
	if s.cfg.OlderClients != nil {
		r.OlderClients = s.cfg.OlderClients()
	}
	if s.cfg.Status != nil {
		r.Status = new(s.cfg.Status())
	}
	return r
}

// orphans lists all logs on the broker's disk. The coordinator skips those in the catalog.
func (s *Server) orphans() []control.Orphan {
	if s.cfg.Stored == nil {
		return nil
	}
	stored, err := s.cfg.Stored()
	if err != nil {
		s.cfg.Logger.Warn("cannot list the shards on disk", "error", err)
	}
	return brokerapi.GroupOrphans(stored)
}

func (s *Server) bind(ctx context.Context) (string, error) {
	name := s.cfg.Cluster
	if name == "" {
		var err error
		if name, err = s.store.Cluster(ctx); err != nil {
			return "", err
		}
	}
	if name == "" {
		name = "margay-" + randomHex(6)
	}
	return name, s.store.Bind(ctx, name)
}

func (s *Server) renew(ctx context.Context) {
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if renewed, err := s.certs.Renew(); err != nil {
			s.cfg.Logger.Error("server certificate was not renewed", "error", err, "expires", s.certs.Expires())
		} else if renewed {
			s.cfg.Logger.Info("server certificate renewed", "expires", s.certs.Expires())
		}
	}
}

// Close stops the control plane. Pending calls of Watch and Changes fail. The caller should finish
// HTTP requests first.
func (s *Server) Close() error {
	s.stop()
	s.running.Wait()
	return s.store.Close()
}

// Handler serves the REST API: everything under /v1 and /openapi.json.
func (s *Server) Handler() http.Handler { return s.handler }

// RecordHistory runs [api.API.RecordHistory]. The broker must be running until it returns.
func (s *Server) RecordHistory(ctx context.Context) { s.handler.RecordHistory(ctx) }

// KafkaMetrics returns the collector of [api.API.KafkaMetrics].
func (s *Server) KafkaMetrics() prometheus.Collector { return s.handler.KafkaMetrics() }

// Cluster is the cluster's name.
func (s *Server) Cluster() string { return s.cluster }

// CA is the certificate that clients check brokers and API against, in PEM.
func (s *Server) CA() []byte { return s.certs.CA() }

// TLSConfig is a new configuration for a listener of broker or API, which adds its own protocols. It follows renewals.
func (s *Server) TLSConfig() *tls.Config { return s.certs.TLS() }

// ReloadCertificates reads the server certificate again and reports whether it changed. After an
// error the current one stays in use.
func (s *Server) ReloadCertificates() (bool, error) { return s.certs.Reload() }

// Watch returns the catalog once its version is above after. If after is in the future, the catalog
// was restored from an older copy, and Watch fails with code.Conflict.
func (s *Server) Watch(ctx context.Context, after uint64) (brokerapi.Snapshot, error) {
	if _, err := s.store.Wait(ctx, after); err != nil {
		return brokerapi.Snapshot{}, logs.Coded(err)
	}
	snap, err := s.store.Snapshot(ctx)
	return snap, logs.Coded(err)
}

// Changes waits until the catalog differs from version after and returns the difference. If after is
// zero or unknown, the result is the whole catalog.
func (s *Server) Changes(ctx context.Context, after uint64) (brokerapi.Change, error) {
	change, err := s.store.Changes(ctx, after)
	return change, logs.Coded(err)
}

// Lead gives the node a new generation, durable on return, for each of the shards that are assigned to it, in order of
// refs. A shard that is not, or was deleted, is left out.
func (s *Server) Lead(ctx context.Context, node string, refs []control.ShardRef) ([]brokerapi.Assignment, error) {
	granted, err := s.grantor.lead(ctx, node, refs)
	return granted, logs.Coded(err)
}

// Forget drops deleted logs from the catalog; the broker calls it when their data is gone from its disk.
func (s *Server) Forget(ctx context.Context, ids ...batch.LogID) error {
	return logs.Coded(s.store.Forget(ctx, ids...))
}

// EnsureStream creates a stream or returns an identical one. If the name is taken otherwise, it
// returns code.AlreadyExists.
func (s *Server) EnsureStream(ctx context.Context, tenant, namespace string, spec control.StreamSpec) (control.Log, bool, error) {
	return s.logs.Create(ctx, control.PresetStream, tenant, namespace, control.LogSpec(spec))
}

// RotateAPIKey creates an API key with all permissions. It revokes the name's previous key.
func (s *Server) RotateAPIKey(ctx context.Context, name string) (string, error) {
	if !control.ValidName(name) {
		return "", code.New(code.BadRequest, "API key name %.100q is not %s", name, control.NameRule)
	}
	plain, row := identity.NewAPIKey(name, control.DefaultTenant, []token.Grant{token.FullGrant()}, s.cfg.Wall().UTC())
	if name == store.SingleKeyName {
		row.Node = s.cfg.Node
	}
	if err := s.store.AddAPIKey(ctx, row, true); err != nil {
		return "", logs.Coded(err)
	}
	return plain, nil
}

// ValidAPIKey reports whether an API key can be exchanged for a token.
func (s *Server) ValidAPIKey(ctx context.Context, plain string) bool {
	_, _, err := s.issuer.Exchange(ctx, plain)
	return err == nil
}

// IssueToken signs a token for a subject with these grants, for code in the same process.
func (s *Server) IssueToken(subject, tenant string, grants []token.Grant, life time.Duration) (string, error) {
	tok, err := s.issuer.Issue(subject, tenant, grants, s.cfg.Wall().Add(life))
	return tok, logs.Coded(err)
}

// RecordAudit commits the audit entries of the node's broker. It drops those that the catalog already has.
func (s *Server) RecordAudit(ctx context.Context, entries []control.AuditEntry) error {
	return s.tenancy.RecordFromBroker(ctx, s.cfg.Node, entries)
}

// CreateSchemas creates the cache of the schema registry, unless it exists.
func (s *Server) CreateSchemas(ctx context.Context) error { return s.logs.CreateSchemas(ctx) }

// CreateKafkaGroups creates the cache that holds Kafka consumer groups, unless it exists.
func (s *Server) CreateKafkaGroups(ctx context.Context) error { return s.logs.CreateKafkaGroups(ctx) }

// EnableKafkaTransactions permanently allows Kafka transactions.
func (s *Server) EnableKafkaTransactions(ctx context.Context) error {
	return s.brokers.EnableTransactions(ctx)
}

// FindLogin returns the SCRAM or certificate login with a name, or the zero value. It does no I/O.
func (s *Server) FindLogin(name brokerapi.LoginName) brokerapi.Login {
	return s.tenancy.FindLogin(name)
}

// LoginToken issues a token for a login whose proof the caller has checked.
func (s *Server) LoginToken(ctx context.Context, ref brokerapi.LoginRef) (brokerapi.LoginToken, error) {
	return s.tenancy.LoginToken(ctx, ref)
}

// Identify verifies an ID token, and returns its user's identity and roles. The error is only for the log.
// If provider is empty, the token's issuer selects it and the tenant.
func (s *Server) Identify(ctx context.Context, tenant, provider, idToken string) (token.Claims, []string, error) {
	return s.tenancy.Identify(ctx, tenant, provider, idToken)
}
