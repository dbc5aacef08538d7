// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// catalog is the broker's copy of the catalog. It is safe for concurrent use.
type catalog struct {
	head   atomic.Pointer[brokerapi.Head] // the catalog's current position; written under mu
	urgent chan struct{}                  // signalled by changes that should be saved without delay

	mu      sync.Mutex
	common  brokerapi.Snapshot // the catalog without its logs and assignments
	logs    map[batch.LogID]control.Log
	shards  map[control.ShardRef]brokerapi.Assignment
	changed chan struct{} // closed and replaced on every change
	unsaved backlog
	growing map[batch.LogID]bool // the logs that are about to get more shards

	// What changed since the host took version taken. If taken is zero, the host needs everything.
	taken       uint64
	dirtyLogs   map[batch.LogID]bool
	dirtyShards map[control.ShardRef]bool
}

func newCatalog() *catalog {
	c := &catalog{
		urgent: make(chan struct{}, 1), changed: make(chan struct{}),
		logs: map[batch.LogID]control.Log{}, shards: map[control.ShardRef]brokerapi.Assignment{},
		growing: map[batch.LogID]bool{},
	}
	c.head.Store(&brokerapi.Head{})
	return c
}

func (c *catalog) position() brokerapi.Head { return *c.head.Load() }

func (c *catalog) access() *brokerapi.Access {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.common.Access
}

// apply applies the changes since base, unless another instance has delivered some first.
func (c *catalog) apply(base brokerapi.Head, changes brokerapi.Changes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change := changes.Change
	if change == nil || c.position() != base || changes.Head.Version <= base.Version {
		return
	}
	if change.Full {
		clear(c.logs)
		clear(c.shards)
		clear(c.growing)
		c.taken = 0
	}
	// A start without the control plane serves only the logs and shards that were saved.
	urgent := change.Full || len(change.Logs) > 0 || !slices.Equal(c.common.Nodes, change.Nodes) ||
		c.common.Transactions != change.Transactions || c.common.Format != change.Format ||
		c.common.ReadOnly.Version != change.ReadOnly.Version || c.common.ReadOnly.Handover.ID != change.ReadOnly.Handover.ID
	for _, id := range change.Forgotten {
		c.removeShards(id)
		delete(c.logs, id)
		c.touch(id)
	}
	for _, l := range change.Logs {
		if l.Deleted {
			c.removeShards(l.ID)
		}
		c.logs[l.ID] = l
		c.touch(l.ID)
	}
	for _, a := range change.Assignments {
		urgent = urgent || a.Leader == "" || a.Elects() != c.shards[a.Ref()].Elects()
		c.shards[a.Ref()] = a
		if c.taken != 0 {
			c.dirtyShards[a.Ref()] = true
		}
	}
	access := c.common.Access
	if change.Full || change.Access != nil {
		access = change.Access
	} else if changes.AccessDiff != nil {
		access = changes.AccessDiff.Apply(access)
	}
	urgent = urgent || access != c.common.Access // a restart must not forget a revocation
	c.unsaved.add(changes, change.Full)
	c.common = change.Snapshot
	c.common.Access = access
	c.common.Logs, c.common.Assignments = nil, nil
	c.head.Store(new(changes.Head))
	close(c.changed)
	c.changed = make(chan struct{})
	if urgent {
		wait.Signal(c.urgent)
	}
}

// touch notes that a log has changed or is gone.
func (c *catalog) touch(id batch.LogID) {
	if c.logs[id].NextShards != 0 {
		c.growing[id] = true
	} else {
		delete(c.growing, id)
	}
	if c.taken != 0 {
		c.dirtyLogs[id] = true
	}
}

func (c *catalog) removeShards(id batch.LogID) {
	for shard := range uint32(c.logs[id].Shards) {
		delete(c.shards, control.ShardRef{Log: id, Shard: shard})
	}
}

// wait returns once the version differs from after.
func (c *catalog) wait(ctx context.Context, after uint64) error {
	c.mu.Lock()
	changed, version := c.changed, c.common.Version
	c.mu.Unlock()
	if version == after {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// take returns what the host lacks if it is at version after.
func (c *catalog) take(after uint64) (change brokerapi.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if after == 0 || after != c.taken {
		change = collect(c, c.logs, c.shards)
		change.Full = true
	} else {
		change = collect(c, c.dirtyLogs, c.dirtyShards)
	}
	c.taken, c.dirtyLogs, c.dirtyShards = change.Version, map[batch.LogID]bool{}, map[control.ShardRef]bool{}
	return change
}

func (c *catalog) snapshot() (brokerapi.Head, brokerapi.Snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.position(), collect(c, c.logs, c.shards).Snapshot
}

// takeUnsaved returns the changes since the last call of it or of [catalog.takeWhole], and the head after them.
func (c *catalog) takeUnsaved() (brokerapi.Head, backlog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.position(), c.unsaved.take()
}

// takeWhole is [catalog.snapshot] for a save. It drops the unsaved changes, which the result includes.
func (c *catalog) takeWhole() (brokerapi.Head, brokerapi.Snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsaved.take()
	return c.position(), collect(c, c.logs, c.shards).Snapshot
}

func (c *catalog) shardCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.shards)
}

func (c *catalog) isAddingShards() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.growing) > 0
}

// collect returns the current state of the logs and shards that are keys of the maps.
func collect[L, S any](c *catalog, logs map[batch.LogID]L, shards map[control.ShardRef]S) brokerapi.Change {
	change := brokerapi.Change{Snapshot: c.common}
	change.Nodes, change.SigningKeys = slices.Clone(change.Nodes), slices.Clone(change.SigningKeys)
	for _, id := range slices.SortedFunc(maps.Keys(logs), brokerapi.CompareLogs) {
		if l, ok := c.logs[id]; ok {
			change.Logs = append(change.Logs, l)
		} else {
			change.Forgotten = append(change.Forgotten, id)
		}
	}
	for _, ref := range slices.SortedFunc(maps.Keys(shards), brokerapi.CompareShards) {
		if a, ok := c.shards[ref]; ok {
			change.Assignments = append(change.Assignments, a)
		}
	}
	return change
}

// lists reports whether the catalog includes the registration of n.
func (c *catalog) lists(n brokerapi.Node) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.common.Nodes, func(m brokerapi.Node) bool { return m.ID == n.ID && m.Incarnation == n.Incarnation })
}

// unknown removes the shards of known logs from refs.
func (c *catalog) unknown(refs []control.ShardRef) []control.ShardRef {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(refs, func(ref control.ShardRef) bool {
		_, known := c.logs[ref.Log]
		return known
	})
}

// NodeKey returns a broker's [brokerapi.Node.Key], and whether the broker is registered.
func (a *Agent) NodeKey(node string) (key string, registered bool) {
	a.catalog.mu.Lock()
	defer a.catalog.mu.Unlock()
	for _, n := range a.catalog.common.Nodes {
		if n.ID == node {
			return n.Key, true
		}
	}
	return "", false
}
