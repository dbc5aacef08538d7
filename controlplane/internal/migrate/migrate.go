// SPDX-License-Identifier: Apache-2.0

// Package migrate brings a stored catalog to the format version that this release runs. Every control plane
// does that before it serves its catalog, whatever the backend:
//
//  1. In a cluster, [Watch.CheckAlone] refuses to go on while a process of an earlier version is running.
//  2. [Run] changes the catalog in one commit, so a crash leaves either the old catalog or the new one.
//
// The commit is conditional on the catalog's head. Of two instances that start together, the second finds
// nothing left to do.
package migrate

import (
	"context"
	"fmt"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// Start gives the catalog of a new single node its version.
func Start(ctx context.Context, s *store.Store, version control.Format) error {
	return s.Transact(ctx, func(tx *store.Tx) error {
		tx.RaiseFormat(version, 0)
		return nil
	})
}

// Run migrates a catalog. It gives an empty one the lowest version, because that may replace the lost catalog
// of an upgraded cluster. It writes nothing if the catalog is up to date, or belongs to another cluster.
func Run(ctx context.Context, s *store.Store, cluster string) error {
	err := s.Transact(ctx, func(tx *store.Tx) error {
		if err := tx.CheckCluster(cluster); err != nil {
			return err
		}
		if tx.Format < control.FormatMinimum {
			raiseVersion(tx)
			supersedeBrokers(tx)
		}
		// The version says nothing about these: a set was converted only while its leader was up.
		convertAppointedSets(tx)
		return nil
	})
	if err != nil {
		return fmt.Errorf("migrate the catalog to format version %d: %w", control.FormatMinimum, err)
	}
	return nil
}

// raiseVersion also ends an unfinished rise. It need not wait for the brokers to record the version, because
// none is running, and each records it before it opens a shard.
func raiseVersion(tx *store.Tx) {
	tx.RaiseFormat(control.FormatMinimum, 0)
	if len(tx.Nodes) > 0 { // a new catalog has nothing to report
		message := fmt.Sprintf("the format version rose from %d to %d: the catalog was migrated", tx.Format, control.FormatMinimum)
		tx.Record(control.Event{Kind: control.EventFormat, Message: message})
	}
}

// supersedeBrokers ends the registration of every broker process. One that was only paused or cut off would
// otherwise follow the migrated catalog, without the check of its range that a registration has.
func supersedeBrokers(tx *store.Tx) {
	for _, n := range tx.Nodes {
		if id := n.Incarnation.StartID; id != "" {
			n.Former = append([]string{id}, n.Former...)
			tx.PutNode(n)
		}
	}
}

func convertAppointedSets(tx *store.Tx) {
	view := election.NewView(tx.NodeList(), nil)
	for _, s := range tx.Shards {
		if a, converted := view.Convert(s.Assignment); converted {
			tx.Assign(a)
		}
	}
}
