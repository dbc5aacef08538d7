// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file gives a new cluster the newest format version. An empty catalog does not prove that the cluster
// is new, because it may replace a lost one. Nor does an empty data directory. A cluster counts as new if
// both are empty, and no broker with another catalog has been heard from.

// newClusterWait is how long an instance listens for such brokers. Each sends it two heartbeats meanwhile.
const newClusterWait = 2 * brokerapi.HeartbeatInterval

// mayFound reports whether a registration may be the first of a new cluster.
func mayFound(st *store.State, r *brokerapi.Registration) bool {
	return r.NewDirectory && len(st.Nodes) == 0 && len(st.Removed) == 0 && st.Meta.RestoredVersion == 0
}

// awaitEarlierBrokers delays a registration that may found a cluster, until this instance has served for
// [newClusterWait].
func (c *Coordinator) awaitEarlierBrokers(ctx context.Context, r *brokerapi.Registration) error {
	var first bool
	c.store.Cached(func(st *store.State) { first = mayFound(st, r) })
	if first && !wait.Sleep(ctx, time.Until(c.started.Add(newClusterWait))) {
		return ctx.Err()
	}
	return nil
}

// firstFormat returns the version with which a registration founds a cluster, or zero if the cluster is not
// new. One commit is enough, because the only broker records the version before it opens a shard.
func (c *Coordinator) firstFormat(st *store.State, r *brokerapi.Registration) control.Format {
	if !mayFound(st, r) || c.heardDiverged.Load() {
		return 0
	}
	return min(r.Formats.Max, c.Formats.Max)
}
