// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"math"
	"sync/atomic"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/doubt"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/indexes/newestindex"
	"margay.dev/broker/internal/indexes/shardkeys"
	"margay.dev/broker/internal/indexes/timeindex"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/compaction"
	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/internal/tiering/tierrecover"
	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A memory log holds at most memoryBytes. Retention trims it to memoryKept, which leaves space for
// the writes between two retention checks.
const (
	memoryBytes = storage.DefaultMemoryBytes
	memoryKept  = memoryBytes / 4 * 3
	memoryFull  = memoryBytes / 8 * 7
)

// Factory assembles shards. It holds the resources that a broker's shards share, and gives each part
// those that it uses. It is safe for concurrent use once its fields are set.
type Factory struct {
	Node        string
	Limits      shard.Limits
	SaveKeys    int64 // minimum log bytes between two snapshots of a key index
	GroupMemory *group.Budget
	KeyMemory   *hot.KeyMemory
	Store       *logstore.Store
	Catalog     Catalog
	HeldTime    *doubt.Set // shards written while the clock was unconfirmed; nil on a single node
	Sessions    *Sessions
	Metrics     *Metrics
	Time        *brokertime.Clock
	Charge      func(log string, bytes int) *code.Error // counts a schedule against quotas; may be nil
	Zones       *timetable.Zones
	History     *historypool.Pool // pool for replays and background reads; nil in a simulation
	TierWriter  *tierwrite.Writer
	Archives    *tierread.Cache
	Recovery    *tierrecover.Service // nil unless the broker describes its shards in a store

	// ReadOnly is the latest order, or nil if there has been none. Shards apply it in their next round.
	ReadOnly atomic.Pointer[control.ReadOnly]
	// SharedIDs is [shard.Config.SharedIDs]. An open shard applies it after its next [Loop.Update].
	SharedIDs atomic.Bool

	hot      hot.Batches
	shared   shared
	openings atomic.Uint64 // counts shard openings in this process

	compactions compaction.Budget

	deletedCaches atomic.Pointer[[]batch.LogID] // see [Factory.NoteDeletedCache]; oldest first, and never modified
}

// Catalog reports how far a shard may rely on the broker's catalog. It is safe for concurrent use.
type Catalog interface {
	// CatalogMayBeStale reports whether a log's settings may have changed without this broker's knowledge.
	CatalogMayBeStale() bool
	// LimitsSuspended reports whether age and size limits must wait, because they may have been raised.
	LimitsSuspended() bool
	// Vouched reports whether no log can have been deleted without this broker's knowledge.
	Vouched() bool
	// NoteUnvouched durably notes the sequence of the first record that a shard appends while Vouched
	// is false.
	NoteUnvouched(ref control.ShardRef, sequence uint64, mayBlock func()) error
}

// Lease is a leader's right to serve. It is safe for concurrent use.
type Lease interface {
	// Check returns a retryable error if another broker may have taken over the shard.
	Check() *code.Error
	// Admit returns a retryable error if the shard cannot commit a request at present.
	Admit() *code.Error
}

// Config is what a replica gives the shard that it leads for one generation.
type Config struct {
	Generation uint64
	Lease      Lease
	Replicas   []string // members of a replicated shard; nil for a lone copy
	Forced     bool     // an operator has promoted this copy, and accepted the loss of batches

	Wake     shardloop.Waker
	Watch    *diskhealth.Watch
	Damage   *atomic.Pointer[storage.CorruptError] // where readers record damage
	OnDamage func() (takeover bool)                // called if a reader finds damage; reports whether another copy can take over; may be nil
}

// NewLoop returns a shard with an empty core. open.go lists the steps that open it.
func (f *Factory) NewLoop(ref control.ShardRef, l *control.Log, cfg Config) *Loop {
	store, opts := f.Store, f.Store.Options(ref, l)
	logger := store.Logger.With("log", ref.Log, "name", l.FullName(), "shard", ref.Shard)
	s := &Shard{
		Ref: ref, cfg: f.config(l, cfg.Generation), lease: cfg.Lease, catalog: f.Catalog, shared: &f.shared, logger: logger, metrics: f.Metrics,
		inbox: inbox{shard: ref.Shard, wake: cfg.Wake, lease: cfg.Lease},
		clock: f.Time.NewShardClock(),
	}
	s.tasks = shardloop.NewTasks(store.Runner, &s.inbox)
	s.log = shardlog.Log{
		Shard: ref.Shard, Opening: f.openings.Add(1), Hot: &f.hot, Quit: s.tasks.Quit(), Clock: store.Clock,
		History: f.History, Tenant: l.Tenant, Damage: cfg.Damage, OnDamage: cfg.OnDamage, View: &s.view,
		Archive: tierread.Archive{Cache: f.Archives, Log: ref.Log, Shard: ref.Shard, Tenant: l.Tenant, Quit: s.tasks.Quit(), Lists: s.listsRow},
	}
	s.placement = shardjobs.NewPlacementTracker(l.FullName(), &s.log, &s.view, &s.inbox, store.Logger)
	s.newest = newestindex.New(&s.log, &s.view, f.KeyMemory)
	s.writer = logWriter{
		ref: ref, cfg: &s.cfg, opts: opts, log: &s.log, store: store, logger: logger,
		schedule: flushSchedule{interval: l.FsyncInterval},
	}
	s.retention = retention{
		ref: ref, cfg: &s.cfg, dir: opts.Dir, log: &s.log, store: store, catalog: f.Catalog, watch: cfg.Watch, logger: logger,
		metrics: f.Metrics,
	}
	s.keys = shardkeys.State{
		Config: &s.cfg, Options: &s.writer.opts, Log: &s.log, View: &s.view, Inbox: &s.inbox, Tasks: s.tasks,
		Memory: f.KeyMemory, Logger: logger, SaveEvery: f.SaveKeys,
	}
	s.reservation = compaction.Reservation{
		Budget: &f.compactions, Space: store.Space, Memory: f.KeyMemory, Clock: store.Clock, Copies: int64(max(len(cfg.Replicas), 1)),
		FollowerSpare: math.MaxInt64,
	}
	s.uploads = tierwrite.Shard{
		Writer: f.TierWriter, ID: ref.Log, Name: l.FullName(), Log: &s.log, View: &s.view, Inbox: &s.inbox, Tasks: s.tasks,
		Wake: s.inbox.kick, Logger: logger,
	}
	s.parts = s.uploads.Parts()
	s.describer = tierrecover.Describer{Service: f.Recovery, Shard: ref.Shard, Tasks: s.tasks}
	s.describer.Settings.Store(l)
	s.groups = shardjobs.GroupReader{Log: &s.log, Tasks: s.tasks, Logger: logger}
	s.staging = shardjobs.Stage{Config: &s.cfg, Log: &s.log, Inbox: &s.inbox, Tasks: s.tasks, Space: store.Space, Logger: logger}
	s.hold.notes = f.HeldTime
	s.times = timeindex.New(shardlog.Indexed{Log: &s.log}, opts)

	s.cfg.Shard = ref.Shard
	s.cfg.Added = s.cfg.KeepUnsettled && l.FirstShards != 0 && int(ref.Shard) >= l.FirstShards
	s.cfg.Read = s.log.ReadRecord
	s.cfg.Zone = f.Zones.Load
	if name := l.FullName(); f.Charge != nil {
		s.cfg.Charge = func(bytes int) *code.Error { return f.Charge(name, bytes) }
	}
	s.cfg.Replicas = cfg.Replicas
	s.cfg.Forced = cfg.Forced
	s.core = shard.New(s.cfg)
	if store.Runner.Simulated() {
		s.inbox.simulated = s.core
	}
	return &Loop{Shard: s, factory: f, latest: l, sharedIDs: s.cfg.SharedIDs}
}

// config returns the core's configuration for a log's settings.
func (f *Factory) config(l *control.Log, generation uint64) shard.Config {
	c := shard.Config{
		Node: f.Node, Generation: generation, Rule: ackLevel(l.Ack), MinAck: ackLevel(l.MinAck), Memory: l.Storage == control.StorageMemory,
		MaxAge: l.MaxAge, MaxBytes: l.MaxBytes, SegmentBytes: l.SegmentSize(), SegmentAge: l.SegmentAge,
		DropOldest: l.OnFull == control.OnFullDropOldest, DedupWindow: l.DedupWindow, MaxDedupIDs: int(l.MaxDedupIDs),
		KeepNewest: l.Keep == control.KeepNewest, MaxKeys: int(l.MaxKeys), KeepUnsettled: l.Keep == control.KeepUnsettled,
		TombstoneRetention: l.TombstoneRetention, Cleanup: cleanupOf(l),
		Tiered: l.Tiered, LocalMaxAge: l.LocalMaxAge, LocalMaxBytes: l.LocalMaxBytes,
		Unmatched: unmatchedOf(l), Importing: l.Importing(), SkipTo: l.SkipTo,
	}
	c.Shards = uint32(max(l.Shards, l.NextShards)) // the existing shards give way before the new ones deliver
	c.GroupMemory, c.SharedIDs = f.GroupMemory, f.SharedIDs.Load()
	f.Limits.Apply(&c)
	switch l.Fsync {
	case control.FsyncInterval:
		c.Fsync = shard.FsyncInterval
	case control.FsyncNever:
		c.Fsync = shard.FsyncNever
	}
	if c.Memory {
		if c.MaxBytes <= 0 || c.MaxBytes > memoryKept {
			c.MaxBytes = memoryKept
		}
		// Retention deletes whole segments, so each must be a small part of the log.
		c.SegmentBytes = min(c.SegmentBytes, max(c.MaxBytes/16, shard.MinSegmentBytes))
	}
	return c
}

func ackLevel(s string) shard.AckLevel {
	switch s {
	case control.AckNone:
		return shard.AckNone
	case control.AckLeader:
		return shard.AckLeader
	}
	return shard.AckQuorum
}

// NoteBasis is [shard.Config.NoteBasis] for a log's settings.
func (f *Factory) NoteBasis(l *control.Log) string {
	cfg := f.config(l, 0)
	return cfg.NoteBasis()
}

// NewDetachedCore returns a core that only replays a log, and uses none of the broker's budgets.
func (f *Factory) NewDetachedCore(l *control.Log) *shard.Core {
	cfg := f.config(l, 0)
	cfg.GroupMemory = group.NewBudget(math.MaxInt64)
	cfg.SkipTo = 0 // left to the leader of the result
	cfg.Zone = f.Zones.Load
	return shard.New(cfg)
}
