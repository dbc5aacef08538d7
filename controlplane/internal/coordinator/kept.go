// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"maps"
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// keptEvents turns the brokers' reports of additions to lost/ into events. Heartbeats repeat each
// report, so it remembers those that it has handled.
type keptEvents struct{ handled map[brokerapi.Loss]bool }

func (k *keptEvents) record(ctx context.Context, c *Coordinator) error {
	var fresh []brokerapi.Loss
	var reported map[brokerapi.Loss]bool
	all := c.fleet()
	for _, node := range slices.Sorted(maps.Keys(all)) {
		for _, loss := range all[node].Kept {
			if reported == nil {
				reported = map[brokerapi.Loss]bool{}
			}
			loss.Node = node
			if reported[loss] = true; !k.handled[loss] {
				fresh = append(fresh, loss)
			}
		}
	}
	if len(fresh) > 0 {
		err := c.store.Transact(ctx, func(tx *store.Tx) error {
			for _, loss := range fresh {
				event := control.Event{
					Kind: control.EventKept, Node: loss.Node, Shard: &loss.Shard.Shard,
					Generation: tx.Shards[loss.Shard].Generation, Message: loss.Node + ": " + loss.Reason,
				}
				if l, known := tx.Logs[loss.Shard.Log]; known { // a deleted log may have left the catalog
					event.Log = l.FullName()
				}
				// Another instance may have recorded it.
				if !slices.ContainsFunc(tx.Events, func(e control.Event) bool { return e.Message == event.Message && e.Log == event.Log }) {
					tx.Record(event)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	k.handled = reported
	return nil
}
