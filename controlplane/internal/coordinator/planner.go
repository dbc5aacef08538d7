// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// planInterval is how often the planner looks at a catalog that has not changed.
	planInterval = 500 * time.Millisecond
	// After a round, the planner rests for planRest times as long as it computed, within bounds.
	planRest                 = 9
	minPlanRest, maxPlanRest = 10 * time.Millisecond, 5 * time.Second
)

// plan is a set of changes that was computed from one state of the catalog.
type plan struct {
	head     store.Head
	epoch    uint64
	changes  []election.Decision
	balanced bool // the rebalance is complete
	returned bool // a broker has recovered or a disk needs relief, so another one is due
	stale    bool // the shards must be measured, and the plan computed again
}

// RunPlanner heals, drains and rebalances the cluster until ctx ends. It only sets the goals of
// moves; [Coordinator.Run] takes their steps. It also records which brokers go down and return.
func (c *Coordinator) RunPlanner(ctx context.Context) {
	var away []string
	var announced map[announcement]time.Time
	var isolated map[control.ShardRef]time.Time
	var sighted sightings
	for failing := false; ctx.Err() == nil; {
		sighted = c.recordPresence(ctx, sighted)
		changed, began := c.store.Changed(), time.Now()
		p, nowAway := c.plan(away)
		rest := min(max(planRest*time.Since(began), minPlanRest), maxPlanRest)
		if p.stale {
			p, nowAway = c.measureAndPlan(ctx, away)
		}
		err := c.commit(ctx, p)
		if err == nil {
			away = nowAway
		} else if !failing && ctx.Err() == nil {
			c.log.Warn("cannot store planned moves; retrying", "error", err)
		}
		failing = err != nil
		announced = c.withdrawAbandoned(ctx, announced, abandonedAfter)
		isolated = c.endIsolations(ctx, isolated)
		wait.Sleep(ctx, rest)
		wait.SleepOrWake(ctx, planInterval, changed)
	}
}

// measureAndPlan replaces a plan that was computed from old sizes.
func (c *Coordinator) measureAndPlan(ctx context.Context, away []string) (p plan, nowAway []string) {
	c.measureSizes(ctx)
	return c.planWith(away, false)
}

// plan is [Coordinator.planWith], for a caller that measures the shards if the plan is stale.
func (c *Coordinator) plan(away []string) (p plan, nowAway []string) { return c.planWith(away, true) }

// planWith computes the next changes. The catalog is locked only while the input is copied, so that
// elections need not wait. Away lists the brokers that were last seen down or unfit, as NAME/store
// those that had lost the store, and as NAME/disk those that were [placement.Broker.RecentlyFull].
func (c *Coordinator) planWith(away []string, mayMeasure bool) (p plan, nowAway []string) {
	var cluster placement.Cluster
	c.store.Cached(func(st *store.State) {
		s := c.newClusterState(st, c.fleet())
		p, cluster = plan{head: st.Head, epoch: st.Meta.PlanEpoch, changes: s.upkeep()}, s.cluster()
	})
	for _, b := range cluster.Brokers {
		switch wasAway := slices.Contains(away, b.ID); {
		case b.Down || b.Unfit || (wasAway && !b.Up):
			nowAway = append(nowAway, b.ID)
		case wasAway:
			p.returned = true
		}
		switch hadLost := slices.Contains(away, b.ID+"/store"); {
		case b.LostStore || (hadLost && (b.LacksStore || !b.Up)):
			nowAway = append(nowAway, b.ID+"/store")
		case hadLost:
			p.returned = true
		}
		if b.RecentlyFull {
			nowAway = append(nowAway, b.ID+"/disk")
		} else if slices.Contains(away, b.ID+"/disk") {
			p.returned = true
		}
	}
	if len(p.changes) > 0 {
		return p, nowAway
	}
	c.addSizes(&cluster)
	result := placement.Plan(cluster)
	c.notePlan(p.head, cluster, result)
	for _, g := range result.Start {
		p.changes = append(p.changes, start(g))
	}
	p.balanced = result.Balanced
	if p.stale = mayMeasure && c.disks.claimMeasurement(cluster, result); !p.stale {
		c.disks.remember(cluster, result)
		p.returned = c.disks.needsRelief(cluster) || p.returned
	}
	return p, nowAway
}

// commit stores the parts of a plan that are still valid. If any instance has started a move or
// changed a broker in the meantime, no part is: the limit on moves holds across instances.
func (c *Coordinator) commit(ctx context.Context, p plan) error {
	if len(p.changes) == 0 && !p.balanced && !p.returned {
		return errors.Join(c.replicate(ctx, underReplicatedSystemLogs), c.replicate(ctx, underReplicated))
	}
	return c.reassign(ctx, func(tx *store.Tx) (valid []election.Decision, _ error) {
		if p.returned {
			c.brokersChanged(tx)
		}
		if p.returned || !tx.Knows(p.head) || tx.Meta.PlanEpoch != p.epoch {
			return nil, nil
		}
		for _, d := range p.changes {
			if s, ok := tx.Shards[d.Assignment.Ref()]; ok && max(s.Version, tx.Logs[s.Log].Version) <= p.head.Version {
				valid = append(valid, d)
			}
		}
		if p.balanced {
			nextEpoch(tx, nil)
		} else if len(valid) > 0 {
			nextEpoch(tx, tx.Meta.Rebalance)
		}
		return valid, nil
	})
}

// nextEpoch invalidates the plans that are being computed, and sets the state of the rebalance.
func nextEpoch(tx *store.Tx, r *store.Rebalance) {
	meta := tx.Meta
	meta.PlanEpoch, meta.Rebalance = meta.PlanEpoch+1, r
	tx.PutMeta(meta)
}

// brokersChanged schedules an automatic rebalance, unless those are off.
func (c *Coordinator) brokersChanged(tx *store.Tx) {
	r := tx.Meta.Rebalance
	if c.Policy.RebalanceAfter > 0 {
		r = &store.Rebalance{}
	}
	nextEpoch(tx, r)
}

func start(g placement.Goal) election.Decision {
	a := election.Start(g.Shard, g.To, g.Leader, g.Reason)
	from, to := placement.Set(a).Members, slices.Sorted(slices.Values(g.To))
	reason := fmt.Sprintf("%s: moving from %s to %s", g.Reason, strings.Join(from, ","), strings.Join(to, ","))
	if g.Leader != "" {
		reason += ", led by " + g.Leader
	}
	return election.Decision{Assignment: a, Reason: reason}
}

// cluster returns the planner's input, except for what [Coordinator.addSizes] adds. It
// stays valid after s has been discarded.
func (s *clusterState) cluster() placement.Cluster {
	c := placement.Cluster{Policy: s.policy, Shards: make([]placement.Shard, 0, len(s.Shards))}
	exempt := map[control.ShardRef]bool{}
	if r := s.Meta.Rebalance; r != nil {
		if c.Rebalance = r.Requested || c.RebalanceAfter > 0; r.Requested {
			c.RebalanceAfter = 0
			c.Requested = true
		}
		for _, ref := range r.Exempt {
			exempt[ref] = true
		}
	}
	for _, b := range s.brokers {
		c.Brokers = append(c.Brokers, b)
	}
	leaderRacks := map[batch.LogID]string{}
	if len(s.leaderRacks.Racks()) > 0 {
		for id, l := range s.Logs {
			leaderRacks[id] = s.leaderRacks.For(l.FullName())
		}
	}
	for ref, a := range s.Shards {
		electing, _ := s.view.Switch(a.Assignment) // a move may begin before [Coordinator.Run] has stored that
		c.Shards = append(c.Shards, placement.Shard{
			Assignment: electing, Replicas: s.Logs[a.Log].Replicas, Exempt: exempt[ref], Damaged: s.onlyCopyDamaged(a),
			Tiered: s.Logs[a.Log].Tiered, InMemory: s.Logs[a.Log].Storage == control.StorageMemory, LeaderRack: leaderRacks[a.Log],
		})
	}
	return c
}

// upkeep returns the changes that are not moves: it restarts memory shards that have lost their
// majority, and stops waiting for removed brokers.
func (s *clusterState) upkeep() (changes []election.Decision) {
	for _, shard := range s.Shards {
		a, r := shard.Assignment, shard.Replication
		if a.Elects() && a.Leader == "" {
			r = a.Expand().Replication // a memory shard whose broker was wiped
		}
		if r == nil || s.view.Latest(a) != a { // a newer set may have its majority
			continue
		}
		if len(r.Members)-len(r.Lost) < r.Majority() && s.Logs[a.Log].Storage == control.StorageMemory {
			changes = append(changes, s.revive(shard)...)
		} else if i := slices.IndexFunc(r.Retired, func(node string) bool { return s.Removed[node].Removed }); i >= 0 {
			a, _ = election.Forget(a, r.Retired[i])
			changes = append(changes, election.Decision{Assignment: a, Reason: r.Retired[i] + " has left the cluster"})
		}
	}
	return changes
}
