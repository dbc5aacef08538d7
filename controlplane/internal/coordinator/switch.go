// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
)

// This file decides when a cluster switches to elections among replicas. The switch cannot be undone.
// It waits for the first log, so that a new cluster can still be assembled from mixed releases.

// allElect reports whether the cluster has switched, or may do so because every broker supports it.
// A broker that registered with an instance of an earlier release says so only in its heartbeats.
func allElect(st *store.State, live fleet) bool {
	if st.ReplicasElect {
		return true
	}
	for id, n := range st.Nodes {
		if !n.Elects && !live[id].Elects {
			return false
		}
	}
	return len(st.Nodes) > 0
}

// switchOver switches the cluster if it can, and reports whether shards may now switch too.
func switchOver(tx *store.Tx, live fleet) bool {
	ok := allElect(tx.State, live)
	if ok && !tx.ReplicasElect {
		tx.EnableElections()
	}
	return ok
}

// checkRelease refuses a broker of an earlier release once the cluster has switched.
func checkRelease(st *store.State, node string, elects bool) error {
	if st.ReplicasElect && !elects {
		return code.New(code.PermissionDenied, "the replicas of this cluster elect their leaders, and the release of %s cannot: upgrade it", node)
	}
	return nil
}

// Unswitched counts the shards whose leaders the control plane still elects.
func (c *Coordinator) Unswitched() (n int) {
	c.store.Cached(func(st *store.State) {
		for _, s := range st.Shards {
			if !s.Elects() {
				n++
			}
		}
	})
	return n
}
