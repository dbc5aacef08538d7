// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// lagging counts the shards that cannot rely on the caller if another replica stops.
func (c *Coordinator) lagging(ctx context.Context, from caller, _ struct{}) (n int, err error) {
	all := c.fleet()
	// View fails while the database is down. No broker should stop then, because its copies cannot be rebuilt.
	err = c.store.View(ctx, func(st *store.State) error {
		s := c.newClusterState(st, all)
		for _, shard := range st.Shards {
			if s.waitsFor(shard, from.node) {
				n++
			}
		}
		return from.check(st)
	})
	return n, err
}

func (s *clusterState) waitsFor(a store.Shard, node string) bool {
	r := s.view.Latest(a.Assignment).Replication // the catalog may still list a member that has left
	if r == nil {
		return false
	}
	// Nothing can catch up until a dead broker returns, and that broker already holds back restarts. If
	// the survivors were unready too, a load balancer would have no target for the other shards.
	if s.lacksMajority(r, node) {
		return false
	}
	if !slices.Contains(r.Members, node) {
		// A wiped broker leaves the set, and later rejoins it as a learner.
		return len(r.Members) < s.Logs[a.Log].Replicas && (r.Learner == "" || r.Learner == node)
	}
	d := s.shard(a)
	unknown := d.State == control.ShardElecting || d.State == control.ShardOpening
	return unknown || slices.Contains(d.Lost, node) || slices.Contains(d.Lagging, node)
}

// lacksMajority reports whether a set has no majority because brokers other than node are dead.
func (s *clusterState) lacksMajority(r *brokerapi.Replication, node string) bool {
	alive := 0
	for _, m := range r.Members {
		if m == node || !s.witnessedDown(m, node) {
			alive++
		}
	}
	return alive < r.Majority()
}

// witnessedDown reports whether a broker sends no heartbeats, and one other than node cannot reach it.
// Silence proves nothing, because this instance and node may both have just started.
func (s *clusterState) witnessedDown(broker, node string) bool {
	if s.view.Live(broker) {
		return false
	}
	for witness := range s.live {
		if witness != node && s.view.Live(witness) && !s.view.Linked(witness, broker) {
			return true
		}
	}
	return false
}
