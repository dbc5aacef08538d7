// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"maps"
	"slices"

	"margay.dev/broker/internal/shardref"
	"margay.dev/wire/control"
)

// This file has what the cluster does only for shards whose leader the control plane still elects.

// leaderlessReviews is the interval between searches for shards whose leader does not lead.
const leaderlessReviews = 10

// findLeaderless lists the shards whose leader is connected but has not replicated to this broker
// for two seconds. That leader may be unable to reach the control plane, and so unable to resign.
// The caller holds mu.
func (c *Cluster) findLeaderless() {
	c.leaderless = nil
	for ref, entry := range c.entries {
		w := &entry.watch
		p := c.peers.Peer(w.leader)
		if w.elects || p == nil || p.Inbound() == nil || p.Inbound().ID() == w.following {
			w.misses = 0
			continue
		}
		w.misses++
		if w.misses > 2 {
			c.leaderless = append(c.leaderless, control.Resignation{Shard: ref, Generation: w.generation})
		}
	}
	slices.SortFunc(c.leaderless, func(a, b control.Resignation) int { return shardref.Compare(a.Shard, b.Shard) })
}

// reportAbsentLeaders adds resignations on behalf of leaders that cannot send their own. The caller
// holds mu.
func (c *Cluster) reportAbsentLeaders(hb *control.Heartbeat) {
	hb.Resignations = append(hb.Resignations, c.leaderless...)
	// A leader that is blocked on its disk cannot resign by itself.
	hung := c.Disk.Hung()
	for _, ref := range slices.SortedFunc(maps.Keys(hung), shardref.Compare) {
		if entry := c.entries[ref]; entry != nil && entry.leading.Load() != 0 && !entry.watch.elects {
			hb.Resignations = append(hb.Resignations, control.Resignation{Shard: ref, Generation: entry.leading.Load(), Reason: hung[ref]})
		}
	}
}
