// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/history"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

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
