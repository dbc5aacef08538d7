// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"slices"
	"time"

	"margay.dev/broker/internal/shardref"
	"margay.dev/broker/internal/tierread"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// Stepped is a host that a simulation drives from one goroutine, in any order. It runs the same
// steps as [Host.Run]. A step is atomic except for its file system calls, where a hook may run
// other steps.
type Stepped struct {
	h    *Host
	jobs []func()
}

// NewStepped returns a host for a simulation. cfg should set the simulation's clocks.
func NewStepped(cfg Config) *Stepped {
	x := &Stepped{h: New(cfg)}
	x.h.stepped, x.h.runner.Queue = x, &x.jobs
	x.h.shards.history = nil // its slices depend on real time
	x.h.shards.tierWriter.Simulate()
	inline := x.h.tierCacheConfig()
	inline.Inline = true
	x.h.shards.archives = tierread.New(inline)
	x.h.space.Measure()
	return x
}

// Host returns the underlying host.
func (x *Stepped) Host() *Host { return x.h }

// Apply replaces the catalog.
func (x *Stepped) Apply(ctx context.Context, s control.Snapshot) error {
	x.h.applyChange(ctx, &control.Change{Snapshot: s, Full: true})
	return ctx.Err()
}

// Again runs the retries that are due.
func (x *Stepped) Again(ctx context.Context) error {
	x.h.apply(ctx)
	return ctx.Err()
}

// CheckSpace measures the free disk space and queues a job that saves the write counter, as
// [Host.Run] does periodically in a cluster.
func (x *Stepped) CheckSpace() {
	x.h.space.Measure()
	if c := x.h.cfg.Cluster; c != nil && c.switched.Load() {
		x.jobs = append(x.jobs, c.saveCounts)
	}
}

// Disown returns [ErrRolledBack] if [Host.Run] would end with it. The data directory then has a new
// disk id, and the caller must end the simulated process.
func (x *Stepped) Disown() error { return x.h.cfg.Cluster.disown() }

// UntilAgain returns the time until the next retry is due.
func (x *Stepped) UntilAgain() time.Duration { return x.h.untilRetry() }

// Jobs counts the queued background jobs, such as openings, log scans and flushes.
func (x *Stepped) Jobs() int { return len(x.jobs) }

// Work runs the oldest job.
func (x *Stepped) Work(ctx context.Context) error {
	if len(x.jobs) == 0 {
		return nil
	}
	job := x.jobs[0]
	x.jobs = x.jobs[1:]
	job()
	return x.Again(ctx)
}

// Shards returns the shards with one copy that are open or closing, in order.
func (x *Stepped) Shards() []*Shard {
	all := make([]*Shard, 0, len(x.h.entries))
	for _, s := range x.h.entries {
		if s.shard != nil && s.replica == nil {
			all = append(all, s.shard)
		}
	}
	slices.SortFunc(all, func(a, b *Shard) int { return compareRefs(a.Ref, b.Ref) })
	return all
}

func compareRefs(a, b Ref) int { return shardref.Compare(a, b) }

// Turn runs one iteration of a shard's loop and reports whether it was the last.
func (x *Stepped) Turn(ctx context.Context, s *Shard) (ended bool, err error) {
	if !s.turn() {
		return false, nil
	}
	x.h.reap(s)
	return true, x.Again(ctx)
}

// Stop asks every shard to close. They close in their next turns.
func (x *Stepped) Stop() { x.h.stop() }

// Replicas returns the host's copies of replicated shards, in order.
func (x *Stepped) Replicas() []*Replica {
	var all []*Replica
	for _, s := range x.h.entries {
		if s.replica != nil {
			all = append(all, s.replica)
		}
	}
	slices.SortFunc(all, func(a, b *Replica) int { return compareRefs(a.Ref, b.Ref) })
	return all
}

// TurnReplica runs one iteration of a replica's loop, which includes the [Shard] that it leads, and
// reports whether it was the last. A leader's flush is a job for [Stepped.Work].
func (x *Stepped) TurnReplica(ctx context.Context, r *Replica) (ended bool) {
	ended = x.h.turnReplica(r)
	if ended {
		x.h.reapReplica(r)
	}
	if len(x.h.catalog.dirty) > 0 || len(x.h.woken) > 0 {
		x.h.apply(ctx)
	}
	return ended
}

// Inspect returns the replica's log, or nil if it is closed, and the length known to be committed. It
// may be called only between turns of a [Stepped] host.
func (r *Replica) Inspect() (log storage.Log, mark uint64) { return r.log.disk, r.core.Mark() }

// LogState is the state of the shard's log, if it has one.
func (s *Shard) LogState() (storage.State, bool) {
	l := s.log.Load()
	if l == nil {
		return storage.State{}, false
	}
	return l.State(), true
}
