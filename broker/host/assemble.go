// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"runtime"
	"sync/atomic"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/brokertime"
	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/groupread"
	"margay.dev/broker/internal/historypool"
	"margay.dev/broker/internal/hot"
	"margay.dev/broker/internal/newestindex"
	"margay.dev/broker/internal/placement"
	"margay.dev/broker/internal/shardkeys"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/internal/shardloop"
	"margay.dev/broker/internal/staging"
	"margay.dev/broker/internal/tierread"
	"margay.dev/broker/internal/tierrecover"
	"margay.dev/broker/internal/tierwrite"
	"margay.dev/broker/internal/timeindex"
	"margay.dev/broker/internal/timetable"
	"margay.dev/broker/shard"
	"margay.dev/storage"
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

// shardFactory assembles shards. It holds the resources that a broker's shards share, and gives each
// part those that it uses. It is safe for concurrent use.
type shardFactory struct {
	node        string
	limits      shard.Limits
	saveKeys    int64
	groupMemory *group.Budget
	keyMemory   *hot.KeyMemory
	hot         *hot.Batches
	shared      *shared
	store       *logStore
	guard       *limitGuard
	time        *brokertime.Clock
	format      func() control.Format
	charge      func(log string, bytes int) *code.Error // may be nil
	tierWriter  *tierwrite.Writer
	recovery    *tierrecover.Service // may be nil
	tierSurvey  *tierwrite.Survey
	zones       *timetable.Zones
	history     *historypool.Pool // nil in a simulation
	archives    *tierread.Cache
	openings    atomic.Uint64 // counts shard openings in this process
	connections atomic.Uint64 // see [Host.NextConnection]
}

func (h *Host) newShardFactory() *shardFactory {
	cfg := &h.cfg
	tierWriter := h.newTierWriter()
	return &shardFactory{
		node: cfg.Node, limits: cfg.ShardLimits, saveKeys: cfg.SaveKeys,
		groupMemory: group.NewBudget(cmp.Or(cfg.GroupBytes, defaultGroupBytes)), keyMemory: h.keyMemory,
		hot: new(hot.Batches), shared: new(shared), store: h.store, guard: &limitGuard{cluster: cfg.Cluster, space: h.space},
		time: h.time, format: h.Format, charge: cfg.ChargeSchedule, history: historypool.New(runtime.GOMAXPROCS(0)),
		tierWriter: tierWriter, tierSurvey: tierwrite.NewSurvey(tierWriter), zones: cmp.Or(cfg.Zones, new(timetable.Zones)),
	}
}

// loopLinks is what a shard shares with the loop that runs its rounds: its replica's, or its own.
type loopLinks struct {
	wake   waker
	watch  *diskhealth.Watch
	damage *atomic.Pointer[storage.CorruptError]
	lease  *lease // nil for a shard with one copy
}

// reportDamage implements [shardlog.Log.OnDamage] for a replicated shard.
func (l loopLinks) reportDamage() (takeover bool) {
	l.wake.signal() // the replica reports and repairs it
	return len(l.lease.replicas().Members) != 1
}

// newShard returns a shard with an empty core.
func (f *shardFactory) newShard(ref Ref, l *control.Log, generation uint64, links loopLinks) *Shard {
	store, opts := f.store, f.store.options(ref, l)
	logger := store.logger.With("log", ref.Log, "name", l.FullName(), "shard", ref.Shard)
	s := &Shard{
		Ref: ref, cfg: f.config(l, generation), lease: links.lease, shared: f.shared, logger: logger, metrics: store.metrics,
		inbox: inbox{shard: ref.Shard, wake: links.wake, lease: links.lease},
		clock: f.time.NewShardClock(),
	}
	s.watch = links.watch
	s.tasks = shardloop.NewTasks(store.runner, &s.inbox)
	s.log = shardlog.Log{
		Shard: ref.Shard, Opening: f.openings.Add(1), Hot: f.hot, Quit: s.tasks.Quit(), Clock: store.clock,
		History: f.history, Tenant: l.Tenant, Damage: links.damage, View: &s.view,
		Archive: tierread.Archive{Cache: f.archives, Log: ref.Log, Shard: ref.Shard, Tenant: l.Tenant, Quit: s.tasks.Quit(), Lists: s.listsRow},
	}
	if links.lease != nil {
		s.log.OnDamage = links.reportDamage
	}
	s.placement = placement.New(l.FullName(), &s.log, &s.view, &s.inbox, store.logger)
	s.newest = newestindex.New(&s.log, &s.view, f.keyMemory)
	s.writer = logWriter{
		ref: ref, cfg: &s.cfg, opts: opts, log: &s.log, store: store, logger: logger,
		schedule: flushSchedule{interval: l.FsyncInterval},
	}
	s.retention = retention{
		ref: ref, cfg: &s.cfg, dir: opts.Dir, log: &s.log, store: store, guard: f.guard, watch: links.watch, logger: logger,
	}
	s.keys = shardkeys.State{
		Config: &s.cfg, Options: &s.writer.opts, Log: &s.log, View: &s.view, Inbox: &s.inbox, Tasks: s.tasks,
		Memory: f.keyMemory, Logger: logger, SaveEvery: f.saveKeys,
	}
	s.uploads = tierwrite.Shard{
		Writer: f.tierWriter, ID: ref.Log, Name: l.FullName(), Log: &s.log, View: &s.view, Inbox: &s.inbox, Tasks: s.tasks,
		Wake: s.inbox.kick, Logger: logger,
	}
	s.parts = s.uploads.Parts()
	s.describer = tierrecover.Describer{Service: f.recovery, Shard: ref.Shard, Tasks: s.tasks}
	s.describer.Settings.Store(l)
	s.groups = groupread.Reader{Log: &s.log, Tasks: s.tasks, Logger: logger}
	s.staging = staging.Stage{Config: &s.cfg, Log: &s.log, Inbox: &s.inbox, Tasks: s.tasks, Space: store.space, Logger: logger}
	if c := f.guard.cluster; c != nil {
		s.hold.notes = c.heldTime
	}
	s.times = timeindex.New(shardlog.Indexed{Log: &s.log}, opts)

	s.cfg.Read = s.log.ReadRecord
	s.cfg.Fields = func() bool { return f.format() >= control.FormatFields }
	s.cfg.Schedules = func() bool { return f.format() >= control.FormatSchedules }
	s.cfg.Zone = f.zones.Load
	if name := l.FullName(); f.charge != nil {
		s.cfg.Charge = func(bytes int) *code.Error { return f.charge(name, bytes) }
	}
	if links.lease != nil {
		set := links.lease.replicas()
		s.cfg.Replicas, s.cfg.Forced = set.Members, set.Forced
	}
	s.core = shard.New(s.cfg)
	if store.runner.Simulated() {
		s.inbox.simulated = s.core
	}
	return s
}

// config returns the core's configuration for a log's settings.
func (f *shardFactory) config(l *control.Log, generation uint64) shard.Config {
	c := shard.Config{
		Node: f.node, Generation: generation, Rule: ackLevel(l.Ack), MinAck: ackLevel(l.MinAck), Memory: l.Storage == control.StorageMemory,
		MaxAge: l.MaxAge, MaxBytes: l.MaxBytes, SegmentBytes: l.SegmentSize(), SegmentAge: l.SegmentAge,
		DropOldest: l.OnFull == control.OnFullDropOldest, DedupWindow: l.DedupWindow, MaxDedupIDs: int(l.MaxDedupIDs),
		KeepNewest: l.Keep == control.KeepNewest, MaxKeys: int(l.MaxKeys), KeepUnsettled: l.Keep == control.KeepUnsettled,
		TombstoneRetention: l.TombstoneRetention, Cleanup: cleanupOf(l),
		Tiered: l.Tiered, LocalMaxAge: l.LocalMaxAge, LocalMaxBytes: l.LocalMaxBytes,
	}
	c.GroupMemory = f.groupMemory
	f.limits.Apply(&c)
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
