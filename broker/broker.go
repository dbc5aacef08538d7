// SPDX-License-Identifier: Apache-2.0

// Package broker runs one broker. It stores and replicates the shards that the catalog assigns to
// it, and serves clients. No client request waits for the control plane.
//
// This package is not an API: it changes freely between releases.
package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"margay.dev/broker/host"
	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/accounting/memory"
	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/broker/internal/accounting/usage"
	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/internal/disk/scrub"
	"margay.dev/broker/internal/replication/peer"
	"margay.dev/broker/shard"
	"margay.dev/internal/audit"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Config configures a broker. Node, Cluster, FS, Dir, Listeners and ControlPlane are required.
type Config struct {
	Node, Cluster string
	FS            vfs.FS
	Dir           *storage.Dir
	Listeners     []session.Listener
	ControlPlane  host.ControlPlane
	Peers         *Peers // nil for a single node

	Wall        func() time.Time // default time.Now
	Logger      *slog.Logger
	Registerer  prometheus.Registerer
	Grace       time.Duration // time for subscribers to receive the shutdown notice; default 1 s
	OpenLogs    int           // logs on disk that may be open at once; 0 for no limit
	Sealed      int           // descriptors for reading sealed segments; default 256
	Reserve     uint64        // bytes of the disk that records may not take; default 8 MiB
	FlushSlots  int           // concurrent flushes; default 16
	KeyBytes    int64         // memory for the key indexes of all shards; default 1 GiB
	GroupBytes  int64         // memory for the consumer groups of all shards; default 256 MiB
	MemoryLimit int64         // bytes that the process may use; work is refused before that. 0 for no limit
	ShardLimits shard.Limits
	Limits      Limits
	Tier        host.TierConfig
	// ShardRegisterer takes the metrics of logs, cursors and groups, which query every shard when they
	// are gathered. The default is Registerer.
	ShardRegisterer prometheus.Registerer
	// KeepAlive and Idle repeat the listeners' settings, which are announced to clients. The
	// defaults are 3 s and 30 s.
	KeepAlive, Idle time.Duration
	// ScrubRate is the speed, in bytes per second, of the background check of all copies on disk.
	// Zero disables it. ScrubInterval is the pause between two passes; the default is 24 h.
	ScrubRate     int64
	ScrubInterval time.Duration
	// TimeZones, if set, is a directory like /usr/share/zoneinfo. Schedules use it if it is newer than
	// [ZoneRelease].
	TimeZones string
	// Steady is [host.Config.Steady].
	Steady func() time.Time
	// OnChange, if set, is called with each change of the catalog, before the routes reflect it. It
	// must not block or modify the change.
	OnChange func(*brokerapi.Change)
	// KafkaEnabled is [ingress.Config.KafkaEnabled]. Set it if the node serves Kafka clients.
	KafkaEnabled bool
	// GuardWrites, if set, may delay or refuse a write to a shard in which other transactions are
	// unfinished. The write is a Kafka producer's commit, or a publish to a cache if producer is -1.
	// It can be called before the broker is ready, because each shard serves as soon as it is open.
	GuardWrites func(ctx context.Context, shard control.ShardRef, producer int64) error
	// PeerGrant is what the token of [Broker.RelayToken] lets other brokers do with this one's logs. The
	// zero value grants nothing.
	PeerGrant token.Grant
	// Audit is [ingress.Config.Audit].
	Audit audit.Recorder
}

// Validate reports every fault of the configuration.
func (c *Config) Validate() error {
	var errs []error
	need := func(ok bool, what string) {
		if !ok {
			errs = append(errs, fmt.Errorf("broker configuration: %s is missing", what))
		}
	}
	need(c.Node != "", "Node")
	need(c.Cluster != "", "Cluster")
	need(c.FS != nil, "FS")
	need(c.Dir != nil, "Dir")
	need(len(c.Listeners) > 0 && !slices.Contains(c.Listeners, nil), "Listeners")
	need(c.ControlPlane != nil, "ControlPlane")
	if p := c.Peers; p != nil {
		need(p.Listener != nil, "Peers.Listener")
		need(p.Dial != nil, "Peers.Dial")
		need(p.Incarnation.StartID != "", "Peers.Incarnation")
	}
	errs = append(errs, c.Limits.Validate())
	return errors.Join(errs...)
}

// Broker is one broker. Run drives it.
type Broker struct {
	cfg     Config
	table   *router.Table
	host    *host.Host
	mesh    *peer.Mesh // nil for a single node
	ingress *ingress.Server
	memory  *memory.Guard
	scrub   *scrub.Scrubber
	ready   chan struct{}
	keys    keyring
	quotas  *quota.Set
	stored  storageMeter
	usage   usage.Meter
}

const defaultGrace = time.Second

// New returns a broker. Call [Broker.Run] to start it.
func New(cfg Config) (*Broker, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Grace <= 0 {
		cfg.Grace = defaultGrace
	}
	zones, err := cfg.loadZones()
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, memory: memory.NewGuard(cfg.MemoryLimit), ready: make(chan struct{})}
	table := router.NewTable(cfg.Node)
	b.table = table
	cluster, err := b.openCluster()
	if err != nil {
		return nil, err
	}
	b.host = host.New(host.Config{
		Node: cfg.Node, FS: cfg.FS, Dir: cfg.Dir, ControlPlane: cfg.ControlPlane, Table: table, Wall: cfg.Wall,
		Logger: cfg.Logger, Registerer: cfg.Registerer, Reserve: cfg.Reserve, OpenLogs: cfg.OpenLogs, SealedFiles: cfg.Sealed, FlushSlots: cfg.FlushSlots, KeyBytes: cfg.KeyBytes,
		GroupBytes: cfg.GroupBytes, ShardLimits: cfg.ShardLimits, Tier: cfg.Tier, MemoryFits: b.memory.Fits,
		Cluster: cluster, OnChange: b.follow, OnReady: func() { close(b.ready) },
		Steady: cfg.Steady, Boot: brokertime.NewBootClock(systemBootTime).Now, ChargeSchedule: b.chargeSchedule, Zones: zones,
	})
	b.keys.wall, b.keys.names = b.host.Wall, realNames{table}
	b.scrub = scrub.New(b.host, cfg.ScrubRate, cfg.ScrubInterval, cfg.Logger, cfg.Registerer)
	b.quotas = quota.NewSet(cfg.Registerer)
	b.stored = storageMeter{shards: b.host.Shards, access: b.Access, table: table}
	in := ingress.Config{
		Host: b.host, Quotas: b.quotas,
		Node: cfg.Node, Cluster: cfg.Cluster, Table: table, Verifier: &b.keys, Sessions: b.host.Sessions(), Wall: b.host.Wall,
		Logger: cfg.Logger, Registerer: cfg.Registerer, KeepAlive: cfg.KeepAlive, Idle: cfg.Idle, Memory: b.memory,
		KafkaEnabled: cfg.KafkaEnabled, GuardWrites: cfg.writeGuard(), Audit: cfg.Audit,
	}
	if p := cfg.Peers; p != nil {
		in.Peers = &ingress.Peers{Dial: p.DialClient, CatalogCurrent: p.CatalogCurrent, TokenGrace: p.TokenGrace, Outage: p.Outage}
		in.Peers.RelayToken = b.mesh.RelayToken
		in.Peers.InTransit = b.mesh.InTransit
	}
	applyLimits(cfg.Limits, &in)
	b.ingress = ingress.New(in)
	b.ingress.RequireFormat(control.Format(cfg.Dir.Format()))
	b.usage = usage.Meter{
		Host: b.host, Quotas: b.quotas, Table: table, Held: b.ingress.CursorHeld, Logger: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)),
	}
	if r := cmp.Or(cfg.ShardRegisterer, cfg.Registerer); r != nil {
		r.MustRegister(queue.NewGroupMetrics(b.host.Shards, table, b.host.Wall), usage.NewCollector(&b.usage, b.Access))
	}
	return b, nil
}

// Ready is closed once the catalog is loaded and the shards with one copy have finished opening.
func (b *Broker) Ready() <-chan struct{} { return b.ready }

// Verify checks a token with the keys of the newest catalog that the broker has seen.
func (b *Broker) Verify(tok string) (*token.Claims, error) { return b.keys.Verify(tok) }

// Access returns the revocations and quotas of the newest catalog. It may be nil.
func (b *Broker) Access() *brokerapi.Access { return b.keys.access() }

// WaitApplied waits until the broker has applied this version of the catalog.
func (b *Broker) WaitApplied(ctx context.Context, version uint64) error {
	return b.host.WaitApplied(ctx, version)
}

// Report returns the health of the broker's shards.
func (b *Broker) Report() host.Report { return b.host.Report() }

// Unwell is like the field of [Broker.Report], for some shards.
func (b *Broker) Unwell(shards []control.ShardRef) []host.Unwell { return b.host.Unwell(shards) }

// Measure returns the size, traffic and consumer lag of the ordered logs, in the shards that the broker
// leads. It waits up to a second for busy shards, and then omits them.
func (b *Broker) Measure(ctx context.Context, order brokerapi.MeasureOrder) *brokerapi.Measurements {
	return b.usage.Measure(ctx, order)
}

// Time returns the time by which records are stamped and expire; see [host.Host.Time].
func (b *Broker) Time() time.Time { return b.host.Time() }

// Format returns the format version that the broker may write; see [host.Host.Format].
func (b *Broker) Format() control.Format { return b.host.Format() }

// TierOwner returns the owner that the store must name; see [host.Host.TierOwner].
func (b *Broker) TierOwner() (owner tier.Owner, known bool) { return b.host.TierOwner() }

// StoreSuspect reports a sign that the store fails; see [host.Host.StoreSuspect].
func (b *Broker) StoreSuspect() bool { return b.host.StoreSuspect() }

// StoreJob reads the store for a recovery; see [host.Host.StoreJob].
func (b *Broker) StoreJob(job brokerapi.StoreJob, ended func()) (result brokerapi.StoreResult, done bool) {
	return b.host.StoreJob(job, ended)
}

// TierStats describes the tiered shards that the broker leads; see [host.Host.TierStats].
func (b *Broker) TierStats() host.TierStats { return b.host.TierStats() }

// LowOnMemory reports whether publishes are being refused because of [Config.MemoryLimit].
func (b *Broker) LowOnMemory() bool { return b.memory.AdmitPublish() != nil }

// Run serves until ctx ends. It then closes the shards, tells subscribers where to resume, and
// waits for its goroutines.
func (b *Broker) Run(ctx context.Context) error {
	hostCtx, stopHost := context.WithCancel(context.WithoutCancel(ctx))
	defer stopHost()
	meshCtx, stopMesh := context.WithCancel(context.WithoutCancel(ctx))
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	hostDone := make(chan error, 1)
	go func() {
		defer stopMesh() // after the leaders have released their followers
		defer stop()     // the host may end by itself
		hostDone <- b.host.Run(hostCtx)
	}()

	g, gctx := errgroup.WithContext(ctx)
	if b.mesh != nil {
		g.Go(func() error { return b.mesh.Run(meshCtx) })
	}
	g.Go(func() error {
		b.memory.Run(gctx)
		return nil
	})
	g.Go(func() error { return b.scrub.Run(gctx) })
	g.Go(func() error {
		b.quotas.Run(gctx, b.stored.measure)
		return nil
	})
	g.Go(func() error {
		b.quotas.SampleTraffic(gctx, func(log string) bool {
			_, exists := b.table.Load().ByName(log)
			return exists
		})
		return nil
	})
	settled := make(chan error, 1)
	g.Go(func() error {
		return b.ingress.Serve(gctx, b.cfg.Listeners, b.cfg.Grace, func() {
			stopHost()
			settled <- <-hostDone
		})
	})
	err := g.Wait()
	return errors.Join(err, <-settled)
}

// follow takes the signing keys, revocations, quotas, the brokers' addresses and the format version from a new catalog.
func (b *Broker) follow(s *brokerapi.Change) {
	if b.keys.follow(s) {
		b.ingress.CloseRevoked()
		b.quotas.Update(cmp.Or(b.Access(), &brokerapi.Access{}).Quotas)
	}
	b.ingress.SetBrokers(s.Nodes)
	// The host records the version after this call, and the control plane waits for that.
	b.ingress.RequireFormat(max(s.Format, s.NextFormat))
	if b.cfg.OnChange != nil {
		b.cfg.OnChange(s)
	}
}

// RecordsOfUnknownOrigin returns how many records a topic's retention has kept in each shard that the
// broker leads, because they were stored without their origin. It omits shards without any.
func (b *Broker) RecordsOfUnknownOrigin() map[control.ShardRef]int64 {
	kept := map[control.ShardRef]int64{}
	for _, s := range b.host.Shards() {
		if n := s.RecordsOfUnknownOrigin(); n > 0 {
			kept[s.Ref] = n
		}
	}
	return kept
}

// SurveyTier searches the store for objects that belong to no shard, until ctx ends.
func (b *Broker) SurveyTier(ctx context.Context) { b.host.SurveyTier(ctx) }

// ReviewTier has the store compared with the catalog and the manifests soon. It does not block.
func (b *Broker) ReviewTier() { b.host.ReviewTier() }

// PruneTier removes the unused objects that an order selects, and lists the rest.
func (b *Broker) PruneTier(ctx context.Context, order brokerapi.PruneOrder) (brokerapi.PruneResult, error) {
	return b.host.PruneTier(ctx, order)
}
