// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// reportDelay is the time by which every live broker has reported its counters.
const reportDelay = 2 * time.Second

// Traffic returns the load during the latest span: of one broker, or the sums if node is empty.
func (c *Coordinator) Traffic(ctx context.Context, node string, span time.Duration) control.Traffic {
	nodes := []control.NodeLoad{}
	c.withClusterState(ctx, func(s *clusterState) {
		for _, name := range slices.Sorted(maps.Keys(s.live)) {
			if st := s.live[name].Status; st != nil {
				nodes = append(nodes, control.NodeLoad{
					Name: name, Connections: st.Connections,
					ResidentBytes: st.Memory.ResidentBytes, DiskFreeBytes: st.Disk.FreeBytes,
				})
			}
		}
	})
	end := time.Now()
	if c.local == nil {
		end = end.Add(-reportDelay)
	}
	for i := range nodes {
		nodes[i].Recent = c.traffic.Recent(nodes[i].Name, end)
	}
	out := c.traffic.Window(node, end, span)
	out.Nodes = nodes
	return out
}

// selectLogs returns a window of the logs that q selects, and the number of all.
func (c *Coordinator) selectLogs(ctx context.Context, q catalog.Query, w catalog.Window) (logs []brokerapi.OrderedLog, total int) {
	c.withCatalog(ctx, func(st *store.State) {
		all := st.Select(q)
		total = len(all)
		for _, l := range store.Cut(all, w) {
			logs = append(logs, brokerapi.OrderedLog{ID: l.ID, Name: l.Name, Shards: st.Logs[l.ID].Shards})
		}
	})
	return logs, total
}

// CountLogs returns the number of logs that q selects in the cached catalog.
func (c *Coordinator) CountLogs(q catalog.Query) (n int) {
	c.store.Cached(func(st *store.State) { n = len(st.Select(q)) })
	return n
}

// remaining iterates over those of the selected logs that have not been deleted since.
func (s *clusterState) remaining(selected []brokerapi.OrderedLog) iter.Seq[brokerapi.OrderedLog] {
	return func(yield func(brokerapi.OrderedLog) bool) {
		for _, l := range selected {
			if now, ok := s.Logs[l.ID]; !ok || now.Deleted {
				continue
			}
			if !yield(l) {
				return
			}
		}
	}
}

// FindShards describes the shards of the selected logs, worst state first and then by name.
func (c *Coordinator) FindShards(ctx context.Context, q catalog.Query) []control.ShardDocument {
	shards := c.describeShards(ctx, q)
	sortByState(shards)
	return shards
}

func sortByState(shards []control.ShardDocument) {
	slices.SortStableFunc(shards, func(a, b control.ShardDocument) int { return compareStates(a.State, b.State) })
}

// describeShards returns the shards of the selected logs, in order of name and number.
func (c *Coordinator) describeShards(ctx context.Context, q catalog.Query) (shards []control.ShardDocument) {
	selected, _ := c.selectLogs(ctx, q, catalog.Window{})
	c.describe(c.fleetFor(selected), func(s *clusterState) {
		for l := range s.remaining(selected) {
			for shard := range s.ShardsOf(l.ID) {
				shards = append(shards, s.shard(shard))
			}
		}
	})
	return shards
}

// FindLogs describes a window of the logs that q selects, and counts them all.
func (c *Coordinator) FindLogs(ctx context.Context, q catalog.Query, w catalog.Window) (logs []control.LogSummary, total int) {
	selected, total := c.selectLogs(ctx, q, w)
	c.describe(c.fleetFor(selected), func(s *clusterState) {
		for l := range s.remaining(selected) {
			logs = append(logs, s.summary(l))
		}
	})
	return logs, total
}

// summary describes a log without its usage.
func (s *clusterState) summary(log brokerapi.OrderedLog) control.LogSummary {
	l := s.Logs[log.ID]
	d := control.LogSummary{Log: log.Name, Preset: l.Preset, Shards: l.Shards, Replicas: l.Replicas, State: control.ShardOnline}
	for shard := range s.ShardsOf(log.ID) {
		if state := s.shard(shard).State; compareStates(state, d.State) < 0 {
			d.State = state
		}
	}
	return d
}

// compareStates orders shard states, worst first.
func compareStates(a, b string) int {
	order := ShardStates()
	return slices.Index(order, a) - slices.Index(order, b)
}
