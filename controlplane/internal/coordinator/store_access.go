// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file keeps the control plane from giving a tiered shard to a broker that cannot use the store. A
// leader that loses the store hands over by itself.

func (r *report) storeAccess() brokerapi.StoreAccess {
	if r.Tier == nil {
		return brokerapi.StoreLost
	}
	return r.Tier.Access
}

// hasStore reports whether a broker is live and can use the store.
func (f fleet) hasStore(node string) bool {
	r := f[node]
	return r.storeAccess() == brokerapi.StoreUsable
}

// expectsStore reports whether a broker's store is in doubt only because it is untested or has just
// recovered. The broker's next checks end that state.
func (f fleet) expectsStore(node string) bool {
	r := f[node]
	return r.storeAccess() == brokerapi.StoreDoubtful && !r.Tier.Failing
}

// anyHasStore is false during an outage of the whole store, in which no broker is better than another.
func (f fleet) anyHasStore() bool {
	for node := range f {
		if f.hasStore(node) {
			return true
		}
	}
	return false
}

func (f fleet) anyExpectsStore() bool {
	for node := range f {
		if f.expectsStore(node) {
			return true
		}
	}
	return false
}

// yieldsForStore reports whether node lacks the store of a tiered shard, and another broker would do better.
// For a member, that must be a member that stays. The replicas' elections follow the same rule.
func (f fleet) yieldsForStore(st *store.State, shard control.ShardRef, node string) bool {
	if f.hasStore(node) || !st.Logs[shard.Log].Tiered {
		return false
	}
	set := placement.Set(st.Shards[shard].Assignment)
	if set.Learner == node && set.Move != nil && set.Move.Reason == control.MoveOperator {
		// An operator may start a move before its target has checked the store. The move must also
		// wait while its source restarts, so the members' state does not count.
		return f.anyHasStore() || f.anyExpectsStore()
	}
	return slices.ContainsFunc(set.Members, func(member string) bool {
		r := f[member]
		stays := set.Move == nil || slices.Contains(set.Move.To, member)
		return stays && set.Counts(member) && f.hasStore(member) && !r.unfit()
	})
}

// storeCheckWait is below the command line's default timeout.
const storeCheckWait = 3 * time.Second

// awaitStoreCheck waits briefly if a shard is tiered and node is still checking the store. A broker
// registers before its first check. If that fails, a refusal serves the caller better than a futile move.
func (c *Coordinator) awaitStoreCheck(ctx context.Context, log catalog.Name, shard uint32, node string) {
	if !c.fleet().expectsStore(node) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeCheckWait)
	defer cancel()
	var tiered bool
	c.withClusterState(ctx, func(s *clusterState) {
		a, err := s.findShard(log, shard)
		tiered = err == nil && s.Logs[a.Log].Tiered
	})
	for tiered && c.fleet().expectsStore(node) {
		if !wait.Sleep(ctx, brokerapi.HeartbeatInterval/10) {
			return
		}
	}
}
