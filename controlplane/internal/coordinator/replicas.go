// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// This file gives their copies to the logs that were created before the cluster had three brokers.

// underReplicated returns the logs that are due to get more replicas.
func underReplicated(st *store.State) []control.Log {
	if accepting(st) < control.DefaultReplicas {
		return nil
	}
	return defaultSingleCopies(st)
}

// defaultSingleCopies returns the logs that have one copy only because the cluster was too small for more.
func defaultSingleCopies(st *store.State) (logs []control.Log) {
	for _, id := range st.Names {
		if l := st.Logs[id]; l.Replicas == 1 && !l.OneCopy && !l.System() {
			logs = append(logs, l.Log)
		}
	}
	return logs
}

// replicate gives the selected logs the default number of replicas. The planner then copies them.
func (c *Coordinator) replicate(ctx context.Context, selected func(*store.State) []control.Log) error {
	var due bool
	if c.store.Cached(func(st *store.State) { due = len(selected(st)) > 0 }); !due {
		return nil
	}
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		for _, l := range selected(tx.State) {
			setReplicas(tx, l, control.DefaultReplicas)
		}
		return nil
	})
}
