// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// lease tracks whether the leader of a replicated shard may serve, for one generation. The replica
// updates it, and the shard and its readers check it. It is safe for concurrent use.
type lease struct {
	ref        Ref
	generation uint64
	cluster    *Cluster // holds the sessions in which followers grant the lease
	set        atomic.Pointer[leasedSet]
	deposed    atomic.Bool // the leader has stopped
	stalled    atomic.Bool // nothing has committed for commitTimeout
}

// leasedSet is a replica set and the lease that it granted. The lease ends with the set: after two
// changes, an election can do without the members that granted it.
type leasedSet struct {
	*control.Replication
	leaseEnd atomic.Int64 // when the lease ends on the lease clock, as last computed
}

func (l *lease) replicas() *control.Replication { return l.set.Load().Replication }

func (l *lease) setReplicas(set *control.Replication) { l.set.Store(&leasedSet{Replication: set}) }

// CheckLease returns a retryable error if another broker may have taken over the shard. Call it
// after reading the shard's state and before responding. A shard with one copy needs no lease.
func (s *Shard) CheckLease() *code.Error { return s.lease.check() }

// check implements [Shard.CheckLease]. l may be nil.
func (l *lease) check() *code.Error {
	if l == nil {
		return nil
	}
	set := l.set.Load()
	now, end := l.cluster.cfg.Boot(), time.Duration(set.leaseEnd.Load())
	if now >= end { // only then, because it takes the cluster's lock
		end = l.cluster.leaseEnd(l.ref, l.generation, set.Replication)
		set.leaseEnd.Store(int64(end))
	}
	switch {
	case l.deposed.Load():
		return notLeader(l.ref)
	case now >= end:
		return l.unavailable("the leader of shard %d cannot reach a majority of its replicas")
	}
	return nil
}

// admit refuses a client's request that a replicated shard cannot commit at present. l may be nil.
func (l *lease) admit() *code.Error {
	switch {
	case l == nil || l.deposed.Load(): // the inbox reports why the shard closed
		return nil
	case l.stalled.Load():
		return l.unavailable("a majority of the replicas of shard %d is not confirming writes")
	}
	return l.check()
}

func (l *lease) unavailable(format string) *code.Error {
	return code.New(code.Unavailable, format, l.ref.Shard).With(code.DetailShard, uint64(l.ref.Shard)).Retry(100 * time.Millisecond)
}
