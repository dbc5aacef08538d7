// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"log/slog"
	"runtime"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/internal/tiering/tierrecover"
	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// The defaults of [Config].
const (
	defaultReserve      = 8 << 20
	defaultFlushPermits = 16
	defaultKeyBytes     = 1 << 30
	defaultGroupBytes   = 256 << 20
	defaultSaveKeys     = 64 << 20
	defaultNoteBytes    = 8 << 20
	defaultSealedFiles  = 256
)

func (cfg Config) withDefaults() Config {
	if cfg.Steady == nil && cfg.Clock == nil && cfg.Cluster == nil {
		cfg.Steady = cfg.Wall // before the defaults, which would hide that only Wall was set
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Reserve = cmp.Or(cfg.Reserve, defaultReserve)
	cfg.GroupBytes = cmp.Or(cfg.GroupBytes, defaultGroupBytes)
	cfg.SealedFiles = cmp.Or(max(cfg.SealedFiles, 0), defaultSealedFiles)
	cfg.SaveKeys = cmp.Or(max(cfg.SaveKeys, 0), defaultSaveKeys)
	cfg.NoteBytes = cmp.Or(max(cfg.NoteBytes, 0), defaultNoteBytes)
	cfg.KeyBytes = cmp.Or(max(cfg.KeyBytes, 0), defaultKeyBytes)
	cfg.FlushSlots = cmp.Or(max(cfg.FlushSlots, 0), defaultFlushPermits)
	cfg.Zones = cmp.Or(cfg.Zones, new(timetable.Zones))
	return cfg
}

// assemble returns a host with all its parts. stepped is nil outside a simulation.
func assemble(cfg Config, stepped *Stepped) *Host {
	cfg = cfg.withDefaults()
	h := &Host{
		cfg: cfg, log: cfg.Logger, cluster: cfg.Cluster, stepped: stepped, results: make(chan func(), 1024), woken: make(chan struct{}, 1),
		health:  health{shards: map[Ref]Unwell{}, open: map[Ref]*Shard{}, purges: map[batch.LogID]error{}, moved: make(chan struct{})},
		catalog: catalog{logs: map[batch.LogID]*catalogLog{}, addresses: map[string]string{}, dirty: map[batch.LogID]bool{}},
		routes:  router.New(0, cfg.Node, nil), entries: map[Ref]*shardEntry{}, retries: map[batch.LogID]time.Time{},
		seeds: map[Ref]*tierrecover.Seed{},
	}
	if stepped != nil {
		h.runner.Queue = &stepped.jobs
	} else { // the pool's slices depend on real time
		h.history = historypool.New(runtime.GOMAXPROCS(0))
	}
	on := meter.On(cfg.Registerer)
	h.time = newBrokerTime(&cfg, h.cluster)
	h.metrics = h.newMetrics(on)
	h.assembleStore(on)
	if h.cluster != nil {
		h.cluster.Attach(clusterstate.Resources{
			Node: cfg.Node, Log: h.log, Wall: cfg.Wall, Time: h.time, Space: h.space, Disk: h.disk, Shipped: h.metrics.shipped,
			Roles: &h.roles, Runner: &h.runner, Woken: h.woken, StoreAccess: cfg.Tier.access,
		})
	}
	h.assembleShards(on)
	h.replicas = replicaloop.NewPool(replicaloop.Config{
		Store: h.store, Shards: h.shards, Cluster: h.cluster, Meter: on, NoteBytes: cfg.NoteBytes, WatchReplay: cfg.WatchReplay,
		MemoryFits: cfg.MemoryFits,
	})
	return h
}

// assembleStore creates the store, and the trackers of its disk's space and health.
func (h *Host) assembleStore(on meter.Set) {
	cfg := &h.cfg
	h.space = diskspace.New(diskspace.Config{
		Disk: cfg.FS, Dir: cfg.Dir.Path(), Reserve: cfg.Reserve, Clock: cfg.Clock, Logger: cfg.Logger,
		IsSystem: func(ref Ref) bool { return isKafkaGroupsLog(cfg.Table.Load(), ref) },
	})
	h.disk = diskhealth.New(diskhealth.Config{
		Clock: cfg.Clock, Logger: cfg.Logger,
		Describe:   func(err error) string { return logstore.FaultText(cfg.Dir, err) },
		NearlyFull: func() bool { return h.space.NearlyFull(leader.MaxRound) },
		Recovered:  func(took time.Duration) { h.metrics.openSeconds.Observe(took.Seconds()) },
	})
	h.store = logstore.New(logstore.Config{
		FS: cfg.FS, Dir: cfg.Dir, Descriptors: diskspace.NewDescriptors(cfg.OpenLogs), Space: h.space, Disk: h.disk,
		Logger: cfg.Logger, Clock: cfg.Clock, Runner: &h.runner, Workers: &h.workers, Meter: on,
		OpenLogs: cfg.OpenLogs, SealedFiles: cfg.SealedFiles, FlushPermits: cfg.FlushSlots,
	})
}

// isKafkaGroupsLog excludes the other system logs, whose records do not help a backlog to drain.
func isKafkaGroupsLog(routes *router.Map, ref Ref) bool {
	l, found := routes.ByID(router.LogID(ref.Log))
	return found && l.Name == control.KafkaGroupsLog
}

// assembleShards creates the resources that the shards share. The cluster must be attached.
func (h *Host) assembleShards(on meter.Set) {
	cfg := &h.cfg
	writer := tierwrite.New(tierwrite.Config{
		Store: cfg.Tier.Store, Owner: h.TierOwner, Vouched: h.cluster.Vouched, Rate: cfg.Tier.UploadRate, Registerer: cfg.Registerer,
	})
	if h.stepped != nil {
		writer.Simulate()
	}
	h.orphanScan = tierwrite.NewOrphanScan(writer)
	h.shards = &leader.Factory{
		Node: cfg.Node, Limits: cfg.ShardLimits, SaveKeys: cfg.SaveKeys, Charge: cfg.ChargeSchedule, Zones: cfg.Zones,
		GroupMemory: group.NewBudget(cfg.GroupBytes), KeyMemory: hot.NewKeyMemory(cfg.KeyBytes),
		Store: h.store, Catalog: h.cluster, HeldTime: h.cluster.HeldTime(), Sessions: &h.sessions,
		Metrics: leader.NewMetrics(on, h.Shards), Time: h.time, History: h.history, TierWriter: writer,
		Archives: tierread.New(tierread.Config{
			Store: cfg.Tier.Store, Bytes: cfg.Tier.CacheBytes, History: h.history, Clock: cfg.Clock, Logger: h.log, Inline: h.stepped != nil,
		}),
	}
	h.shards.Recovery = h.newRecovery()
}
