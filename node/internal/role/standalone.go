// SPDX-License-Identifier: Apache-2.0

package role

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/broker"
	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/node/dataplane"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/randomid"
	"margay.dev/node/internal/server"
	"margay.dev/node/internal/sockets"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// ErrEmpty is wrapped by the error of a node that [StandaloneConfig.NoCreate] keeps from starting.
var ErrEmpty = errors.New("the data directory is empty, and creating a new cluster is forbidden")

// StandaloneConfig configures a single node. With the zero value, it can never become a cluster.
type StandaloneConfig struct {
	Name     string // the node's name if its directory is new; random by default
	NoCreate bool   // refuse a new directory

	// MemberAddress implements [controlplane.Config.MemberAddress]. If it is set, the node can invite
	// others. The first invitation ends the run; see [Standalone.Founded].
	MemberAddress func(context.Context) (string, error)
	// HasPeers makes the node found a cluster at once, without an invitation.
	HasPeers bool
	// Postponed is set if the previous run failed to found the cluster. The node then serves alone
	// until its next invitation.
	Postponed bool
}

// Standalone is the role of a single node, which embeds its control plane.
type Standalone struct {
	node    *server.Node
	cfg     StandaloneConfig
	control *controlplane.Server
	broker  *dataplane.Dialer // the control plane's access to the broker; set before control
	context control.Context   // the node's address, CA and API key
	running atomic.Bool       // node.Broker is set

	invited  atomic.Bool // the node is to become a cluster when it closes
	foundErr error       // why Close failed to found the cluster
}

var _ server.FrontendRole = (*Standalone)(nil)

// NewStandalone returns the role for one run of n.
func NewStandalone(n *server.Node, cfg StandaloneConfig) *Standalone {
	return &Standalone{node: n, cfg: cfg}
}

// Identify names a new directory, and refuses one that belongs to a cluster's broker.
func (s *Standalone) Identify(id storage.Identity) (storage.Identity, error) {
	n := s.node
	if n.Fresh {
		if s.cfg.NoCreate {
			return id, fmt.Errorf("%s: %w", n.Config.Dir, ErrEmpty)
		}
		id = storage.Identity{Node: "node-" + randomid.Hex(4), Cluster: randomid.Hex(8)}
		if s.cfg.Name != "" {
			id.Node = s.cfg.Name
		}
	} else if !datadir.Missing(n.Config.Dir, agent.FileName) {
		return id, fmt.Errorf("%s: %w: broker %q of cluster %q uses it; run `margay broker`",
			n.Config.Dir, storage.ErrForeign, id.Node, id.Cluster)
	}
	if err := controlplane.Check(datadir.Control(n.Config.Dir), id.Cluster); err != nil {
		return id, err
	}
	return id, checkCatalog(n)
}

// checkCatalog refuses to create an empty catalog in a directory that has shards. Their logs would
// silently lose their names.
func checkCatalog(n *server.Node) error {
	if !datadir.Missing(datadir.Control(n.Config.Dir), controlplane.CatalogName) {
		return nil
	}
	shards, err := n.Config.FS.List(datadir.Shards(n.Config.Dir))
	if errors.Is(err, os.ErrNotExist) || (len(shards) == 0 && err == nil) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for shards: %w", err)
	}
	return fmt.Errorf("%w: there are %d logs in %s but no %s in %s; restore it from a backup, or move the shards away to start empty",
		storage.ErrIncomplete, len(shards), datadir.Shards(n.Config.Dir), controlplane.CatalogName, datadir.Control(n.Config.Dir))
}

// CheckCluster returns nil: the lock of the data directory excludes every other process.
func (*Standalone) CheckCluster(context.Context) error { return nil }

// Open starts the embedded control plane. It returns [server.ErrRestart] if the node founds a cluster
// of peers, or was stopped between its first invitation and becoming a cluster.
func (s *Standalone) Open(ctx context.Context, cfg *broker.Config, _ *[32]byte) (err error) {
	n := s.node
	s.broker = &dataplane.Dialer{
		Address:    hostport.Advertised("", n.BoundAddress(), s.WildcardHost()),
		ServerName: hostport.Host(n.Address),
		Dial:       sockets.DialerOf(n.Config.Sockets),
		KeepIdle:   true,
	}
	plane := controlplane.Config{
		Dir:          datadir.Control(n.Config.Dir),
		Node:         n.ID.Node,
		Cluster:      n.ID.Cluster,
		Address:      n.Address,
		Hosts:        n.Config.CertificateHosts(),
		Wall:         n.Config.Wall,
		Logger:       n.Config.Logger,
		Level:        n.Config.Level,
		Status:       n.Status,
		Stored:       n.StoredShards,
		DataPlane:    s.broker,
		AwaitBroker:  s.awaitApplied,
		BrokerTime:   s.brokerTime,
		ReadOnly:     s.readOnly,
		Measure:      s.measure,
		Unwell:       s.unwell,
		MaxFormat:    n.Config.MaxFormat,
		Tier:         n.Tier.Examine,
		StoreJobs:    n.Tier.StoreJob,
		PrivateTier:  n.Tier.Private(),
		OlderClients: s.olderClients,
	}
	if !n.Fresh {
		plane.RecordedFormat = n.RecordedFormat()
	}
	if s.cfg.MemberAddress != nil {
		plane.MemberAddress = s.cfg.MemberAddress
		plane.Invited = s.found
	}
	if s.control, err = controlplane.New(ctx, plane); err != nil {
		return err
	}
	if s.cfg.HasPeers {
		if err := s.control.BeginFounding(ctx); err != nil {
			return err
		}
	}
	if s.cfg.MemberAddress != nil && s.control.Founding() && !s.cfg.Postponed {
		s.found()
		return server.ErrRestart
	}
	cfg.ControlPlane = s.control
	n.LogRegistry.MustRegister(s.control.KafkaMetrics())
	n.LogRegistry.MustRegister(s.control.StandbyMetrics()) // it reads the status, which gathers n.Registry
	err = s.makeContext(ctx)
	s.broker.CA = []byte(s.context.CA)
	return err
}

// found stops the node, which then starts again as a cluster's first member.
func (s *Standalone) found() {
	if !s.invited.Swap(true) {
		s.node.Config.Logger.Info("restarting as the first member of a cluster")
		s.node.Restart()
	}
}

// Founded reports whether the run ended in order to found a cluster, and the error if that failed.
// Call it after the run.
func (s *Standalone) Founded() (attempted bool, err error) { return s.invited.Load(), s.foundErr }

// Run lets the control plane use the broker, and records the history of its logs until ctx ends.
func (s *Standalone) Run(ctx context.Context) error {
	s.running.Store(true)
	if !s.node.Config.NoHistory {
		s.control.RecordHistory(ctx)
	}
	return nil
}

// brokerTime returns zero until the broker is ready, and so has resumed any saved time.
func (s *Standalone) brokerTime() time.Time {
	if s.running.Load() {
		select {
		case <-s.node.Broker.Ready():
			return s.node.Broker.Time()
		default:
		}
	}
	return time.Time{}
}

func (s *Standalone) readOnly() uint64 {
	if !s.running.Load() {
		return 0
	}
	return s.node.Broker.Heartbeat().ReadOnly
}

func (s *Standalone) olderClients() []string {
	if !s.running.Load() {
		return nil
	}
	return s.node.Broker.Heartbeat().OlderClients
}

func (s *Standalone) measure(ctx context.Context, order brokerapi.MeasureOrder) *brokerapi.Measurements {
	if !s.running.Load() {
		return nil
	}
	return s.node.Broker.Measure(ctx, order)
}

func (s *Standalone) unwell(shards []control.ShardRef) (found []control.StatusShard) {
	for _, u := range s.node.Broker.Unwell(shards) {
		found = append(found, u.Status())
	}
	return found
}

// makeContext reuses the API key in the directory's context if it is valid, or else creates one.
func (s *Standalone) makeContext(ctx context.Context) (err error) {
	n := s.node
	s.context = control.Context{
		Name:      "local",
		Addresses: []string{n.Address},
		HTTP:      n.URL(),
		CA:        string(s.control.CA()),
		Tenant:    control.DefaultTenant,
		Namespace: control.DefaultNamespace,
	}
	if address, plain := strings.CutPrefix(n.URL(), "http://"); plain {
		s.context.HTTP = n.ContextURL(address)
	}
	if n.OperatorCert != nil {
		s.context.CA = string(n.OperatorCert.CA)
	}
	if old, err := control.LoadContext(datadir.Context(n.Config.Dir)); err == nil && s.control.ValidAPIKey(ctx, old.APIKey) {
		s.context.APIKey = old.APIKey
		return nil
	}
	s.context.APIKey, err = s.control.RotateAPIKey(ctx, "local")
	return err
}

// WildcardHost returns the loopback address.
func (*Standalone) WildcardHost() string { return "127.0.0.1" }

// NewResetKey returns a random key.
func (*Standalone) NewResetKey() (key [32]byte) {
	_, _ = rand.Read(key[:]) // never fails
	return key
}

// Checks returns none.
func (*Standalone) Checks() []control.StatusCheck { return nil }

// Cluster returns nil.
func (*Standalone) Cluster() *server.Cluster { return nil }

// ServerTLS presents the certificate that the control plane has generated.
func (s *Standalone) ServerTLS() *tls.Config { return s.control.TLSConfig() }

// ReloadCertificate implements [server.Role].
func (s *Standalone) ReloadCertificate() (bool, error) { return s.control.ReloadCertificates() }

// CertificateExpiry implements [server.Role].
func (s *Standalone) CertificateExpiry() time.Time {
	cert, _ := s.ServerTLS().GetCertificate(nil) // never fails
	return cert.Leaf.NotAfter
}

// API serves the control plane's routes.
func (s *Standalone) API() http.Handler { return s.respondOnceApplied(s.control.Handler()) }

// Describe adds the node's context and its issuer of tokens.
func (s *Standalone) Describe(info *server.Info) {
	info.Context = s.context
	info.Issue = s.control.IssueToken
}

// Backend implements [server.FrontendRole].
func (s *Standalone) Backend() frontend.Backend {
	n := s.node
	return frontend.Backend{
		BareAPI:    s.control.Handler(),
		CA:         []byte(s.context.CA),
		ServerName: hostport.Host(n.Address),
		Broker:     hostport.Advertised("", n.BoundAddress(), s.WildcardHost()),
		HTTP:       n.LocalURL(),
	}
}

// OpenFrontend implements [server.FrontendRole].
func (s *Standalone) OpenFrontend(b frontend.Backend) (frontend.Frontend, error) {
	return s.node.Config.Frontend(b)
}

// ControlPlane reaches the REST API through the node's own HTTP port.
func (s *Standalone) ControlPlane() server.ControlPlane {
	n := s.node
	return server.ControlPlane{
		Client: control.ClientConfig{
			Address: n.LocalURL(),
			CA:      []byte(s.context.CA),
			TLS:     &tls.Config{MinVersion: tls.VersionTLS13, ServerName: hostport.Host(n.Address)},
			Dial:    sockets.DialerOf(n.Config.Sockets),
		},
		Kafka: s.control, Local: s.control,
		CreateSchemas: s.control.CreateSchemas, RecordAudit: s.control.RecordAudit,
	}
}

// AdminKey returns the API key of the node's context.
func (s *Standalone) AdminKey() (string, error) { return s.context.APIKey, nil }

// Close closes the control plane. If the node was invited, it turns the catalog into a cluster's.
func (s *Standalone) Close() error {
	if s.control == nil {
		return nil
	}
	s.broker.Close()
	if s.invited.Load() { // the data directory is still locked
		s.foundErr = s.control.Found(context.Background(), datadir.Member(s.node.Config.Dir))
		return nil
	}
	return s.control.Close()
}
