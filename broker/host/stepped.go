// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"slices"
	"time"

	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/internal/brokerapi"
)

// Stepped is a host that a simulation drives from one goroutine, in any order. It runs the same
// steps as [Host.Run]. A step is atomic except for its file system calls, where a hook may run
// other steps.
type Stepped struct {
	h       *Host
	jobs    []func()
	members map[*replicaloop.Replica]*Replica // wrapper of each replica, cached so that callers can compare pointers
}

// NewStepped returns a host for a simulation. cfg should set the simulation's clocks.
func NewStepped(cfg Config) *Stepped {
	x := &Stepped{members: map[*replicaloop.Replica]*Replica{}}
	x.h = assemble(cfg, x)
	x.h.space.Measure()
	return x
}

// Host returns the underlying host.
func (x *Stepped) Host() *Host { return x.h }

// Apply replaces the catalog.
func (x *Stepped) Apply(ctx context.Context, s brokerapi.Snapshot) error {
	x.h.applyChange(ctx, &brokerapi.Change{Snapshot: s, Full: true})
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
	if c := x.h.cluster; c != nil {
		x.jobs = append(x.jobs, c.SaveCounts)
	}
}

// Disown returns [ErrRolledBack] if [Host.Run] would end with it. The data directory then has a new
// disk id, and the caller must end the simulated process.
func (x *Stepped) Disown() error { return x.h.cluster.Disown() }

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

// Stop asks every shard to close. They close in their next turns.
func (x *Stepped) Stop() { x.h.stop() }

// queueOpening makes a job of a lone copy's first turn. The caller can name a lone copy only by its
// [Shard], which that turn opens.
func (x *Stepped) queueOpening(ref Ref, r *replicaloop.Replica) {
	x.jobs = append(x.jobs, func() { x.turn(ref, r) })
}

func (x *Stepped) turn(ref Ref, r *replicaloop.Replica) (ended bool) {
	ended = r.Turn()
	if ended {
		delete(x.members, r)
		x.h.reap(ref)
	}
	return ended
}

// Shards returns the shards with one copy that are open or closing, in order.
func (x *Stepped) Shards() []*Shard {
	all := make([]*Shard, 0, len(x.h.entries))
	for _, s := range x.h.entries {
		if s.status.Serving != nil && !s.member {
			all = append(all, s.status.Serving)
		}
	}
	slices.SortFunc(all, func(a, b *Shard) int { return brokerapi.CompareShards(a.Ref, b.Ref) })
	return all
}

// Turn runs one turn of the replica of one of the [Stepped.Shards], including its flush, and reports
// whether it was the last.
func (x *Stepped) Turn(ctx context.Context, s *Shard) (ended bool, err error) {
	if !x.turn(s.Ref, x.h.entries[s.Ref].replica) {
		return false, nil
	}
	return true, x.Again(ctx)
}

// Replica is a simulated broker's copy of a replicated shard.
type Replica struct {
	*replicaloop.Replica
	Ref Ref
}

// Replicas returns the host's copies of replicated shards, in order.
func (x *Stepped) Replicas() []*Replica {
	var all []*Replica
	for ref, s := range x.h.entries {
		if !s.member {
			continue
		}
		if x.members[s.replica] == nil {
			x.members[s.replica] = &Replica{Ref: ref, Replica: s.replica}
		}
		all = append(all, x.members[s.replica])
	}
	slices.SortFunc(all, func(a, b *Replica) int { return brokerapi.CompareShards(a.Ref, b.Ref) })
	return all
}

// TurnReplica runs one turn of a replica, which includes the [Shard] that it leads, and reports whether
// it was the last. A leader's flush is a job for [Stepped.Work].
func (x *Stepped) TurnReplica(ctx context.Context, r *Replica) (ended bool) {
	ended = x.turn(r.Ref, r.Replica)
	if len(x.h.catalog.dirty) > 0 || len(x.h.woken) > 0 {
		x.h.apply(ctx)
	}
	return ended
}
