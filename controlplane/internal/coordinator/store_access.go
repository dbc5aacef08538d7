// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"

	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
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

// anyHasStore is false during an outage of the whole store, in which no broker is better than another.
func (f fleet) anyHasStore() bool {
	for node := range f {
		if f.hasStore(node) {
			return true
		}
	}
	return false
}

// yieldsForStore reports whether node lacks the store of a tiered shard, and a member that stays has it.
func (f fleet) yieldsForStore(st *store.State, shard control.ShardRef, node string) bool {
	if f.hasStore(node) || !st.Logs[shard.Log].Tiered {
		return false
	}
	set := placement.Set(st.Shards[shard].Assignment)
	return slices.ContainsFunc(set.Members, func(member string) bool {
		r := f[member]
		stays := set.Move == nil || slices.Contains(set.Move.To, member)
		return stays && set.Counts(member) && f.hasStore(member) && !r.unfit()
	})
}
