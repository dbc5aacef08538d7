// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Orphans returns the logs that are on a live broker's disk but not in the catalog.
func (c *Coordinator) Orphans(ctx context.Context) []control.Orphan {
	c.refresh(ctx)
	return c.orphansOf(c.listedFleet(c.fleetWithOrphans)) // a node that knows of orphans is not healthy
}

func (c *Coordinator) orphansOf(all fleet) (orphans []control.Orphan) {
	c.describe(all, func(s *clusterState) {
		for node, r := range s.live {
			for _, o := range r.Orphans {
				id, err := batch.ParseLogID(o.ID)
				if _, known := s.Logs[id]; err == nil && !known && len(o.Shards) > 0 {
					o.Node = node
					orphans = append(orphans, o)
				}
			}
		}
	})
	slices.SortFunc(orphans, func(a, b control.Orphan) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node))
	})
	return orphans
}

func (c *Coordinator) copiesOf(ctx context.Context, id batch.LogID) ([]control.Orphan, error) {
	c.refresh(ctx)
	copies := slices.DeleteFunc(c.orphansOf(c.fleetWithOrphans()), func(o control.Orphan) bool { return o.ID != id.String() })
	if len(copies) == 0 {
		return nil, code.New(code.NotFound, "no broker has an orphaned log with id %s", id)
	}
	return copies, nil
}

// Attach adds an orphan to the catalog under l's ID, name and settings. Each shard must be on at most
// one broker: the replica sets and losses of a replicated log cannot be derived from its directories.
func (c *Coordinator) Attach(ctx context.Context, l control.Log) (control.Log, error) {
	copies, err := c.copiesOf(ctx, l.ID)
	if err != nil {
		return l, err
	}
	holders := make([]string, l.Shards)
	for _, o := range copies {
		for _, shard := range o.Shards {
			if int(shard) >= l.Shards {
				return l, code.New(code.BadRequest, "shard %d is on disk, so the log had more than %d shards", slices.Max(o.Shards), l.Shards)
			}
			if holders[shard] != "" {
				return l, code.New(code.BadRequest, "log %s is replicated; only logs with one copy can be attached", l.ID)
			}
			holders[shard] = o.Node
		}
	}
	all := c.fleet()
	stored, err := c.store.CreatePlaced(ctx, l, func(tx *store.Tx) error {
		if len(all.live(tx.State)) < len(tx.Nodes) {
			return code.New(code.Unavailable, "a broker that is down may hold shards of log %s: start it first", l.ID)
		}
		// The old generations are unknown, but none is above the time in microseconds.
		generation := uint64(tx.Now().UnixMicro())
		for shard, node := range holders {
			tx.Assign(brokerapi.Assignment{Log: l.ID, Shard: uint32(shard), Leader: cmp.Or(node, copies[0].Node), Generation: generation})
		}
		return nil
	})
	if err == nil && c.local == nil {
		c.AwaitApplied(ctx, stored.Version)
	}
	return stored, err
}

// Drop orders the brokers to delete an orphan's data.
func (c *Coordinator) Drop(ctx context.Context, id batch.LogID) error {
	copies, err := c.copiesOf(ctx, id)
	if err != nil {
		return err
	}
	var holders []string
	for _, o := range copies {
		holders = append(holders, o.Node)
	}
	l := control.Log{ID: id, Name: "orphan-" + id.String()}
	l.SetDefaults()
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		if _, known := tx.Logs[id]; known {
			return code.New(code.Conflict, "log %s is no longer an orphan", id)
		}
		tx.MarkDeleted(l, holders...)
		return nil
	})
}
