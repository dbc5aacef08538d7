// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// reportDelay is the time by which every live broker has reported its counters.
const reportDelay = 2 * time.Second

// Traffic returns the load during the latest span.
func (c *Coordinator) Traffic(ctx context.Context, span time.Duration) control.Traffic {
	return c.BrokerTraffic(ctx, "", span)
}

// BrokerTraffic is like [Coordinator.Traffic] with the points of one broker, unless node is empty.
func (c *Coordinator) BrokerTraffic(ctx context.Context, node string, span time.Duration) control.Traffic {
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

// AllShards describes the shards of every log, worst state first and then by name.
func (c *Coordinator) AllShards(ctx context.Context) (shards []control.ShardDocument) {
	c.withClusterState(ctx, func(s *clusterState) {
		for _, id := range s.Names {
			for shard := range s.ShardsOf(id) {
				shards = append(shards, s.shard(shard))
			}
		}
	})
	slices.SortFunc(shards, func(a, b control.ShardDocument) int {
		return cmp.Or(compareStates(a.State, b.State), cmp.Compare(a.Log, b.Log), cmp.Compare(a.Shard, b.Shard))
	})
	return shards
}

// FindLogs describes the logs that match accepts, in order of full name.
func (c *Coordinator) FindLogs(ctx context.Context, match func(name, preset string) bool) (logs []control.LogSummary) {
	c.withClusterState(ctx, func(s *clusterState) { logs = s.findLogs(match, nil) })
	return logs
}

// findLogs lets extend, which may be nil, add to the description of each log.
func (s *clusterState) findLogs(match func(name, preset string) bool, extend func(batch.LogID, *control.LogSummary)) (logs []control.LogSummary) {
	for _, id := range s.Names {
		l := s.Logs[id]
		d := control.LogSummary{
			Log: l.FullName(), Preset: l.Preset, Shards: l.Shards, Replicas: l.Replicas, State: control.ShardOnline,
		}
		if !match(d.Log, d.Preset) {
			continue
		}
		for shard := range s.ShardsOf(id) {
			if state := s.shard(shard).State; compareStates(state, d.State) < 0 {
				d.State = state
			}
		}
		if extend != nil {
			extend(id, &d)
		}
		logs = append(logs, d)
	}
	slices.SortFunc(logs, func(a, b control.LogSummary) int { return cmp.Compare(a.Log, b.Log) })
	return logs
}

// compareStates orders shard states, worst first.
func compareStates(a, b string) int {
	order := ShardStates()
	return slices.Index(order, a) - slices.Index(order, b)
}
