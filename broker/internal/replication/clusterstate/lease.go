// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
)

// Lease tracks whether the leader of a replicated shard may serve, for one generation. The replica
// updates it, and the shard and its readers check it. It is safe for concurrent use.
type Lease struct {
	ref        Ref
	generation uint64
	cluster    *Cluster // holds the sessions in which followers grant the lease
	set        atomic.Pointer[leasedSet]
	deposed    atomic.Bool // the leader has stopped
	stalled    atomic.Bool // the leader's writes have stopped committing
}

// leasedSet is a replica set and the lease that it granted. The lease ends with the set: after two
// changes, an election can do without the members that granted it.
type leasedSet struct {
	*brokerapi.Replication
	leaseEnd atomic.Int64 // when the lease ends on the lease clock, as last computed
}

// NewLease returns the lease of a generation that this broker is about to lead.
func (c *Cluster) NewLease(ref Ref, generation uint64, set *brokerapi.Replication) *Lease {
	l := &Lease{ref: ref, generation: generation, cluster: c}
	l.SetReplicas(set)
	return l
}

// End ends the lease permanently, because the leader has stopped.
func (l *Lease) End() { l.deposed.Store(true) }

// SetStalled records whether the leader's writes have stopped committing.
func (l *Lease) SetStalled(stalled bool) { l.stalled.Store(stalled) }

// Stalled returns the value last passed to SetStalled.
func (l *Lease) Stalled() bool { return l.stalled.Load() }

// Replicas returns the replica set that grants the lease.
func (l *Lease) Replicas() *brokerapi.Replication { return l.set.Load().Replication }

// SetReplicas replaces the set. The lease that the old one granted ends at once.
func (l *Lease) SetReplicas(set *brokerapi.Replication) { l.set.Store(&leasedSet{Replication: set}) }

// Check returns a retryable error if another broker may have taken over the shard.
func (l *Lease) Check() *code.Error {
	set := l.set.Load()
	now, end := l.cluster.cfg.Boot(), time.Duration(set.leaseEnd.Load())
	if now >= end { // recompute only after the cached end, because that takes the cluster's lock
		end = l.cluster.leaseEnd(l.ref, l.generation, set.Replication)
		set.leaseEnd.Store(int64(end))
	}
	switch {
	case l.deposed.Load():
		return NotLeader(l.ref)
	case now >= end:
		return l.unavailable("the leader of shard %d cannot reach a majority of its replicas")
	}
	return nil
}

// Admit refuses a client's request that a replicated shard cannot commit at present.
func (l *Lease) Admit() *code.Error {
	switch {
	case l.deposed.Load(): // the inbox reports why the shard closed
		return nil
	case l.stalled.Load():
		return l.unavailable("a majority of the replicas of shard %d is not confirming writes")
	}
	return l.Check()
}

func (l *Lease) unavailable(format string) *code.Error {
	return code.New(code.Unavailable, format, l.ref.Shard).With(code.DetailShard, uint64(l.ref.Shard)).Retry(100 * time.Millisecond)
}

// NotLeader returns the error for a request to a shard that this broker has stopped leading.
func NotLeader(ref Ref) *code.Error {
	return code.New(code.NotLeader, "this broker no longer leads shard %d", ref.Shard).
		With(code.DetailShard, uint64(ref.Shard)).Retry(20 * time.Millisecond)
}
