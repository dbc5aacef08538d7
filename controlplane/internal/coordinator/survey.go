// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"iter"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/history"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// survey describes all logs, their consumers and their unwell shards. It returns nil unless there are
// more than [catalog.ManyLogs].
func (s *measuredCluster) survey(all []brokerapi.OrderedLog) *catalog.Survey {
	if len(all) <= catalog.ManyLogs {
		return nil
	}
	out := &catalog.Survey{Logs: make([]control.LogSummary, 0, len(all))}
	userLogs := make([]brokerapi.OrderedLog, 0, len(all))
	for l := range s.remaining(all) {
		summary := s.measuredSummary(l)
		if settings := s.Logs[l.ID]; !settings.System() {
			out.Logs = append(out.Logs, summary)
			userLogs = append(userLogs, l)
		}
		if summary.State == control.ShardOnline {
			continue
		}
		for shard := range s.ShardsOf(l.ID) {
			if d := s.shard(shard); d.State != control.ShardOnline {
				out.Unwell = append(out.Unwell, d)
			}
		}
	}
	sortByState(out.Unwell)
	out.Consumers, out.Incomplete = s.allConsumers(userLogs)
	processors, _ := s.processors(userLogs)
	out.ProcessorStates = make([]string, len(processors))
	for i := range processors {
		out.ProcessorStates[i] = processors[i].State
	}
	return out
}

// PageOfShards describes a window of all shards, worst state first, and counts them all. The window
// is cut from a list that begins with the given shards, and has the others in order of name.
func (c *Coordinator) PageOfShards(
	ctx context.Context, first []control.ShardDocument, w catalog.Window,
) (shards []control.ShardDocument, total int) {
	var refs []control.ShardRef
	c.withCatalog(ctx, func(st *store.State) {
		refs = catalog.CutDistinct(w, existingShards(st, first), shardsByName(st))
		total = len(st.Shards)
	})
	c.describe(c.fleetForShards(refs), func(s *clusterState) {
		for _, ref := range refs {
			if shard, exists := s.Shards[ref]; exists {
				shards = append(shards, s.shard(shard))
			}
		}
	})
	sortByState(shards)
	return shards, total
}

// existingShards iterates over those of the described shards that the catalog has.
func existingShards(st *store.State, described []control.ShardDocument) iter.Seq[control.ShardRef] {
	return func(yield func(control.ShardRef) bool) {
		for i := range described {
			for _, l := range st.Select(catalog.Query{Class: catalog.WithSystem, Log: described[i].Log}) {
				ref := control.ShardRef{Log: l.ID, Shard: described[i].Shard}
				if _, exists := st.Shards[ref]; exists && !yield(ref) {
					return
				}
			}
		}
	}
}

// shardsByName iterates over all shards, in order of name and number.
func shardsByName(st *store.State) iter.Seq[control.ShardRef] {
	return func(yield func(control.ShardRef) bool) {
		for _, l := range st.Select(catalog.Query{Class: catalog.WithSystem}) {
			for shard := range st.ShardsOf(l.ID) {
				if !yield(shard.Ref()) {
					return
				}
			}
		}
	}
}

// SampleLogs measures every log and its consumers for the history. On a single node, it also adds a sample
// to the traffic. The survey is nil unless there are more than [catalog.ManyLogs].
func (c *Coordinator) SampleLogs(ctx context.Context) (logs []history.Log, survey *catalog.Survey) {
	_ = c.fleet() // adds the sample to the traffic
	selected, _ := c.selectLogs(ctx, catalog.Query{Class: catalog.WithSystem}, catalog.Window{})
	c.measure(ctx, selected, func(s *measuredCluster) {
		logs = make([]history.Log, 0, len(selected))
		for l := range s.remaining(selected) {
			logs = append(logs, s.sampleLog(l.ID))
		}
		survey = s.survey(selected)
	})
	return logs, survey
}

func (s *measuredCluster) sampleLog(id batch.LogID) history.Log {
	l := s.Logs[id]
	out := history.Log{ID: id, Name: l.FullName(), Preset: l.Preset, Shards: l.Shards}
	var sum usageSum
	truncated := false
	s.addLog(&sum, id, func(u *brokerapi.ShardUsage) {
		truncated = truncated || u.Truncated
		for _, x := range u.Consumers {
			out.Readings = append(out.Readings, history.Reading{ConsumerUsage: x, Shard: u.Shard.Shard, Unreported: !u.Progress})
		}
	})
	// The last known figures of a shard never change, so its consumers would seem stuck.
	if usage := sum.logUsage(l.Preset); usage.State == control.UsageCurrent {
		out.Usage = usage
		out.Complete = !truncated
	}
	return out
}
