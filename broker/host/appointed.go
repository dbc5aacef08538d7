// SPDX-License-Identifier: Apache-2.0

package host

import (
	"maps"
	"slices"

	"margay.dev/wire/control"
)

// This file has what the host does only for shards whose leader the control plane still elects.

// leaderlessTicks is the interval between searches for shards whose leader does not lead.
const leaderlessTicks = 10

// appointedTooEarly reports whether the control plane has named this process as the leader of a
// replicated shard before the broker knows the time. The replica would begin to lead at once.
func (h *Host) appointedTooEarly(a control.Assignment) bool {
	if a.Elects() || a.Replication == nil { // a replica that elects waits for the time by itself
		return false
	}
	named := a.Leader == h.cfg.Node && a.Replication.LeaderStart == h.cfg.Cluster.cfg.Incarnation.StartID
	return named && !h.time.HasTime()
}

// findLeaderless lists the shards whose leader is connected but has not replicated to this broker
// for two seconds. That leader may be unable to reach the control plane, and so unable to resign.
// The caller holds mu.
func (c *Cluster) findLeaderless() {
	c.leaderless = nil
	for ref, r := range c.replicas {
		w := &r.watch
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
	slices.SortFunc(c.leaderless, func(a, b control.Resignation) int { return compareRefs(a.Shard, b.Shard) })
}

// reportAbsentLeaders adds resignations on behalf of leaders that cannot send their own. The caller
// holds mu.
func (c *Cluster) reportAbsentLeaders(hb *control.Heartbeat) {
	hb.Resignations = append(hb.Resignations, c.leaderless...)
	// A leader that is blocked on its disk cannot resign by itself.
	hung := c.disk.Hung()
	for _, ref := range slices.SortedFunc(maps.Keys(hung), compareRefs) {
		if r := c.replicas[ref]; r != nil && r.leading.Load() != 0 && !r.watch.elects {
			hb.Resignations = append(hb.Resignations, control.Resignation{Shard: ref, Generation: r.leading.Load(), Reason: hung[ref]})
		}
	}
}
