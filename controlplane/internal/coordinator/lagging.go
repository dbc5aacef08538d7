// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// lagging counts the shards that cannot rely on the caller if another replica stops.
func (c *Coordinator) lagging(ctx context.Context, from caller, _ struct{}) (n int, err error) {
	all := c.fleet()
	// View fails while the database is down. No broker should stop then, because its copies cannot be rebuilt.
	err = c.store.View(ctx, func(st *store.State) error {
		s := c.newSurvey(st, all)
		for _, shard := range st.Shards {
			if s.waitsFor(shard, from.node) {
				n++
			}
		}
		return from.check(st)
	})
	return n, err
}

func (s *survey) waitsFor(a store.Shard, node string) bool {
	r := s.view.Latest(a.Assignment).Replication // the catalog may still list a member that has left
	if r == nil {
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
