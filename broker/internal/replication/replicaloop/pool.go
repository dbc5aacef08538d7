// SPDX-License-Identifier: Apache-2.0

// Package replicaloop runs the turns of a broker's replicas. A [Replica] is this broker's copy of one
// shard. It owns the log, and drives the shard while it leads.
//
// Every shard takes the same path, whatever its number of copies:
//
//   - turn.go: a turn, which the [Pool] schedules.
//   - lead.go: opening a shard, and a publish from the inbox to its response.
//   - log.go, cycle_flush.go: opening, flushing and closing the log.
//   - notes.go: renewing the log's state note in the background.
//
// That path asks a [replicaSet] whatever depends on the other copies. The files member*.go answer for a
// replicated shard, through the election and replication core. lone.go answers for a set of one.
package replicaloop

import (
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/shards/scheduler"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// Config holds the resources that a broker's replicas share. All of them are safe for concurrent use.
type Config struct {
	Store   *logstore.Store
	Shards  *leader.Factory
	Cluster *clusterstate.Cluster // nil on a single node, which has only lone copies
	Meter   meter.Set
	// NoteBytes is the least that a log grows by before its state note is renewed.
	NoteBytes int64
	// MemoryFits reports whether a renewal of a note may take so many more bytes. Nil means no limit.
	MemoryFits func(bytes int64) bool
	// WatchReplay is set only by a simulation. It is called before a new leader's replay, and its result
	// after one that has succeeded; see [leader.Loop.Cores].
	WatchReplay func(control.ShardRef, *control.Log) func(log storage.Log, own, empty *shard.Core)
}

// Pool runs the turns of a broker's replicas. It is safe for concurrent use.
type Pool struct {
	cfg       Config
	scheduler *scheduler.Scheduler // steps the replicas; unused in a simulation
	cycle     *cycleFlush
	renewals  renewalQueue
	metrics   metrics

	renewalBytes atomic.Int64 // estimated memory of the running renewals

	mu       sync.Mutex
	replicas map[control.ShardRef]*Replica
}

// NewPool returns a pool without replicas, and registers its metrics.
func NewPool(cfg Config) *Pool {
	p := &Pool{cfg: cfg, cycle: &cycleFlush{store: cfg.Store}, metrics: newMetrics(cfg.Meter), replicas: map[control.ShardRef]*Replica{}}
	p.scheduler = scheduler.New(runtime.GOMAXPROCS(0), p.cycle.run)
	p.cycle.scheduler = p.scheduler
	p.renewals.store = cfg.Store
	cfg.Meter.GaugeFunc("margay_state_note_overdue_bytes",
		"Bytes that a failover or a start would read beyond the usual bound, because state notes have yet to reach them.", p.overdueNoteBytes)
	return p
}

// Close ends the pool's goroutines. All replicas must have ended.
func (p *Pool) Close() { p.scheduler.Close() }

// watchReplay calls [Config.WatchReplay], if that is set.
func (p *Pool) watchReplay(ref control.ShardRef, l *control.Log) (replayed func(storage.Log, *leader.Loop)) {
	if p.cfg.WatchReplay == nil {
		return func(storage.Log, *leader.Loop) {}
	}
	check := p.cfg.WatchReplay(ref, l)
	return func(log storage.Log, s *leader.Loop) {
		own, empty := s.Cores()
		check(log, own, empty)
	}
}

// Spec describes a replica to start.
type Spec struct {
	Settings   *control.Log
	Assignment brokerapi.Assignment
	Leftover   Leftover // what the shard's previous replica in this process has left
	// OnStatus is called on the replica's turn if its status has changed. It may block.
	OnStatus func(Status)
}

// StartMember starts a replica of a replicated shard. registered reports whether the catalog lists this
// process.
func (p *Pool) StartMember(spec Spec, registered bool) *Replica {
	r := p.newReplica(spec)
	r.set = newMember(r, spec.Assignment, registered)
	p.start(r)
	return r
}

// StartLone starts the only replica of a shard. It leads the generation of the assignment, which must
// be new and durable, and then ends.
func (p *Pool) StartLone(spec Spec) *Replica {
	r := p.newReplica(spec)
	r.set = &lone{Replica: r, granted: spec.Assignment.Generation}
	r.log.lone = true
	p.start(r)
	return r
}

func (p *Pool) newReplica(spec Spec) *Replica {
	ref, store := spec.Assignment.Ref(), p.cfg.Store
	r := &Replica{ref: ref, pool: p, store: store, onStatus: spec.OnStatus, next: shardConfig{spec.Settings, spec.Assignment}}
	r.log = localLog{
		store: store, cycle: p.cycle, ref: ref, opts: store.Options(ref, spec.Settings), watch: store.Disk.NewWatch(ref),
		memory: spec.Settings.Storage == control.StorageMemory, stored: spec.Leftover.Memory, truncateTo: spec.Leftover.TruncateTo,
	}
	if r.noteBasis(spec.Settings) != "" {
		r.log.opts.NoteHeaderBytes = int(max(p.cfg.NoteBytes/noteHeaders, 1))
	}
	if !store.Runner.Simulated() {
		r.task = p.scheduler.Add(r.step)
	}
	r.wake = shardloop.NewWaker(r.task)
	return r
}

func (p *Pool) start(r *Replica) {
	p.mu.Lock()
	p.replicas[r.ref] = r
	p.mu.Unlock()
	// The first turn needs r.set. A peer's message may request a turn as soon as the replica has
	// joined the cluster, so joining comes after everything else.
	r.set.start()
	r.wake.Signal()
}

func (p *Pool) remove(r *Replica) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.replicas, r.ref)
}

// Len returns the number of replicas. It touches no log, so a hung disk does not block it.
func (p *Pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.replicas)
}

// Copies returns the open logs, in order.
func (p *Pool) Copies() (all []Copy) {
	p.mu.Lock()
	for _, r := range p.replicas {
		if c := r.copy(); c.Log != nil {
			all = append(all, c)
		}
	}
	p.mu.Unlock()
	slices.SortFunc(all, func(a, b Copy) int { return brokerapi.CompareShards(a.Ref, b.Ref) })
	return all
}

// ReportDamage records damage that was found in one of the [Pool.Copies].
func (p *Pool) ReportDamage(ref control.ShardRef, damage *storage.CorruptError) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.replicas[ref]; r != nil {
		r.log.foundDamage.Store(damage)
		r.wake.Signal()
	}
}

// SetReadOnly passes an order, or the zero value, to all present and future shards. It reports whether
// that is a change. Only one goroutine may call it.
func (p *Pool) SetReadOnly(order control.ReadOnly) (changed bool) {
	if was := p.readOnly(); was.Version == order.Version && was.NewSite == order.NewSite {
		return false
	}
	p.cfg.Shards.ReadOnly.Store(&order)
	for _, r := range p.all() {
		r.wake.Signal()
	}
	return true
}

// Drained returns the version of the order, if every shard that a replica leads has committed its last
// change under it. Otherwise it returns zero. It does not touch the disk.
func (p *Pool) Drained() (version uint64) {
	// The order first: a shard that the loop below misses has run no round yet, and so will see it.
	version = p.readOnly().Version
	if version == 0 {
		return 0
	}
	for _, r := range p.all() {
		if !r.drainedUnder(version) {
			return 0
		}
	}
	return version
}

func (p *Pool) readOnly() control.ReadOnly {
	if order := p.cfg.Shards.ReadOnly.Load(); order != nil {
		return *order
	}
	return control.ReadOnly{}
}

func (p *Pool) all() []*Replica {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.replicas))
}

func (r *Replica) drainedUnder(version uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shard == nil || r.shard.DrainedUnder(version)
}
