// SPDX-License-Identifier: Apache-2.0

// Package host decides which shards a broker holds. [Host] follows the catalog, starts and ends their
// replicas, removes the files that the catalog has released, and maintains the routing map.
//
// The work on a shard is done by internal packages, none of which imports an earlier one:
//
//  1. [replicaloop] runs the turns of one replica, which owns the log.
//  2. [leader] serves one shard that this broker leads. [Shard] is its type.
//  3. [clusterstate] holds what the replicas share in a cluster. [Cluster] wraps it.
//  4. [logstore] opens, flushes and trims the logs in the data directory.
//
// This package is not an API: it changes freely between releases.
package host

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/internal/tiering/tierrecover"
	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Ref names a shard.
type Ref = control.ShardRef

// ControlPlane is the broker's view of the control plane. It is never called for a client request.
type ControlPlane interface {
	// Watch returns the catalog once its version is above after.
	Watch(ctx context.Context, after uint64) (brokerapi.Snapshot, error)
	// Lead takes a fresh generation for each shard, durable before it returns.
	Lead(ctx context.Context, node string, refs []control.ShardRef) ([]brokerapi.Assignment, error)
	// Forget confirms that this broker has removed the data of deleted logs.
	Forget(ctx context.Context, ids ...batch.LogID) error
}

// ChangeFeed is a [ControlPlane] that reports changes incrementally. If the control plane implements
// it, the host calls Changes instead of Watch.
type ChangeFeed interface {
	// Changes waits until the catalog differs from version after and returns the difference. If
	// after is zero or unknown to the feed, the result is the whole catalog.
	Changes(ctx context.Context, after uint64) (brokerapi.Change, error)
}

// CatalogSaver is a [ControlPlane] that saves the catalog for a start during an outage. The host keeps
// the files of a deleted log until the deletion is saved. After a crash, it could otherwise serve that
// log again without its records.
type CatalogSaver interface {
	// SaveAttempted returns the latest version whose save has ended. A failed save counts, because a
	// deletion must free space on a full disk.
	SaveAttempted() uint64
}

// Config configures a host. Zero fields take defaults.
type Config struct {
	Node         string
	FS           vfs.FS
	Dir          *storage.Dir
	ControlPlane ControlPlane
	Table        *router.Table
	Wall         func() time.Time
	Clock        func() time.Time // measures intervals; default time.Now
	Logger       *slog.Logger
	Registerer   prometheus.Registerer
	Reserve      uint64 // disk bytes reserved for control batches; default 8 MiB
	FlushSlots   int    // concurrent flushes; default 16
	KeyBytes     int64  // memory for the key indexes of all shards; default 1 GiB
	GroupBytes   int64  // memory for the consumer groups of all shards; default 256 MiB
	ShardLimits  shard.Limits
	SaveKeys     int64    // minimum log bytes between two key index snapshots; default 64 MiB
	NoteBytes    int64    // minimum log bytes between two state notes; default 8 MiB
	OpenLogs     int      // logs on disk that may be open at once; 0 for no limit
	SealedFiles  int      // descriptors for reading sealed segments, over all shards; default 256
	Cluster      *Cluster // required for replicated shards
	Tier         TierConfig
	// WatchReplay is for a simulation. It is called before a new leader replays its log. Its result is called
	// after a replay that has succeeded, with the log, the core, and an empty core that has the same settings.
	WatchReplay func(Ref, *control.Log) func(log storage.Log, replayed, empty *shard.Core)
	// OnChange is called with each version of the catalog that the host receives.
	OnChange func(*brokerapi.Change)
	OnReady  func() // called once the shards with one copy have finished opening
	// Steady is the clock on which the broker's time runs, so that a step of Wall expires nothing.
	// The default is Clock. Outside a cluster, if only Wall is set, the default is Wall: a test
	// that moves it makes time pass.
	Steady func() time.Time
	// Boot is a monotonic clock that counts while the machine is suspended. It is optional. In a
	// cluster, [ClusterConfig.Boot] replaces it.
	Boot func() time.Duration
	// MemoryFits reports whether background work may take so many more bytes. Nil means no limit.
	MemoryFits func(bytes int64) bool
	// ChargeSchedule counts a schedule, or one of its messages, against the quotas of the log with a full
	// name, or returns their refusal. It runs on a shard's loop, and must not block. It is optional.
	ChargeSchedule func(log string, bytes int) *code.Error
	// Zones are the time zones of schedules. The default is the embedded ones.
	Zones *timetable.Zones
}

// Host runs the shards of one broker.
type Host struct {
	cfg      Config
	log      *slog.Logger
	metrics  *metrics
	cluster  *clusterstate.Cluster // nil on a single node
	replicas *replicaloop.Pool
	shards   *leader.Factory
	store    *logstore.Store
	disk     *diskhealth.Monitor
	space    *diskspace.Space
	time     *brokertime.Clock
	history  *historypool.Pool // pool for replays and background reads; nil in a simulation
	roles    clusterstate.RoleLog
	sessions Sessions
	runner   shardloop.Runner

	stepped *Stepped      // set if a simulation drives the host instead of Run
	results chan func()   // results of background work, which the host's loop runs
	woken   chan struct{} // signaled by the cluster, which must not wait for the host's loop
	workers sync.WaitGroup
	health  health

	formatFailed bool // the latest attempt to record a format version failed

	format      atomic.Int64  // format version that the host may write
	connections atomic.Uint64 // number of the latest Kafka connection

	orphanScan *tierwrite.OrphanScan
	tierOwner  atomic.Pointer[tier.Owner] // owner of the store; nil before the first catalog
	loop
}

// maxBackoff is the longest delay before a lone copy opens again, or a removal is repeated.
const maxBackoff = 30 * time.Second

// loop is the state that only the host's loop uses.
type loop struct {
	catalog  catalog
	routes   *router.Map
	entries  map[Ref]*shardEntry
	seeds    map[Ref]*tierrecover.Seed // seeds to install before their shards open
	retries  map[batch.LogID]time.Time // when to reconcile a log again
	opening  int                       // lone copies that are being opened
	running  int                       // background tasks whose result is outstanding
	ready    bool                      // OnReady has been called
	stopping bool                      // the shards have been asked to close, and no work may begin
}

// New returns a host. Call [Host.Run] to start it.
func New(cfg Config) *Host { return assemble(cfg, nil) }

// Sessions returns the registry of connected clients that have a last will.
func (h *Host) Sessions() *Sessions { return &h.sessions }

// Run follows the catalog until ctx ends and then closes every shard. Shards with one copy first
// commit the requests that they accepted. Replicated shards report them as of unknown outcome.
// Run may also end by itself, with [ErrRolledBack].
func (h *Host) Run(ctx context.Context) error {
	h.space.Measure()
	defer h.roles.Write(h.log) // the last events are those of the stop
	defer h.shards.Archives.Close()
	defer h.workers.Wait()
	defer h.replicas.Close() // before that: a cycle's flush may start a worker
	changes := make(chan *brokerapi.Change)
	g, gctx := errgroup.WithContext(ctx)
	feed := catalogFeed{plane: h.cfg.ControlPlane, log: h.log}
	g.Go(func() error { return feed.follow(gctx, changes) })
	g.Go(func() error {
		h.History().Run(gctx)
		return nil
	})
	if recovery := h.shards.Recovery; recovery != nil {
		h.workers.Go(func() { recovery.Run(gctx) })
	}
	g.Go(func() error { return h.store.WriteBackJournal(gctx) })
	g.Go(func() error { return h.store.EraseJournalWhenDue(gctx) })
	g.Go(func() error {
		// Peers and elections must learn that a disk is full, or has space again, even if nothing is written.
		h.space.Watch(gctx, h.cluster == nil)
		return nil
	})
	if h.cluster != nil {
		g.Go(func() error { return h.replicas.PrunePendingCopies(gctx) })
		g.Go(func() error {
			h.cluster.KeepCounts(gctx)
			return nil
		})
	} else {
		file := h.time.Resume(h.cfg.FS, h.cfg.Dir.Path()) // before any shard reads the time
		h.workers.Go(func() { file.Keep(gctx) })
	}
	g.Go(func() error {
		defer h.closeAll()
		for {
			if err := h.next(gctx, changes); err != nil {
				return err
			}
		}
	})
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil // a requested shutdown is no error
}

// NextConnection numbers a Kafka connection. The result is above all earlier ones; see [shard.Publish.Connection].
func (h *Host) NextConnection() uint64 { return h.connections.Add(1) }

// IsConnection reports whether [Host.NextConnection] has returned a number.
func (h *Host) IsConnection(number uint64) bool { return number <= h.connections.Load() }

// History returns the pool in which the broker works on history. It is nil in a simulation.
func (h *Host) History() *historypool.Pool { return h.history }

func (h *Host) historyMetrics(on meter.Set) {
	on.GaugeFunc("margay_history_waiting", "Replays, searches and background jobs that wait for a permit of the history pool.", func() float64 {
		return float64(h.History().Waiting())
	})
	on.CounterFunc("margay_history_slices_total", "Times that a job got a permit of the history pool.", func() uint64 {
		return h.History().Granted()
	})
}
