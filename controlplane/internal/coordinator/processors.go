// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"slices"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// MeasureProcessors returns the processors of the selected caches, in order of those, with what the
// names of their reserved keys show. Incomplete names the caches that did not report in full.
func (c *Coordinator) MeasureProcessors(ctx context.Context, q catalog.Query) (all []control.ProcessorSummary, incomplete []string) {
	selected, _ := c.selectLogs(ctx, q, catalog.Window{})
	if len(selected) == 0 {
		return nil, nil
	}
	c.measure(ctx, selected, func(s *measuredCluster) { all, incomplete = s.processors(selected) })
	return all, incomplete
}

func (s *measuredCluster) processors(selected []brokerapi.OrderedLog) (all []control.ProcessorSummary, incomplete []string) {
	for l := range s.remaining(selected) {
		if s.Logs[l.ID].Preset != control.PresetCache {
			continue
		}
		var sum usageSum
		found := control.ProcessorSummary{State: l.Name}
		s.addLog(&sum, l.ID, func(u *brokerapi.ShardUsage) {
			if p := u.Processor; p != nil {
				found.Name = p.Name
				found.Members += p.Members
				found.Blocked = append(found.Blocked, p.Blocked...)
			}
		})
		if found.Name != "" {
			slices.Sort(found.Blocked)
			all = append(all, found)
		}
		if sum.withKeys < sum.shards || sum.current < sum.shards { // a shard knows its keys only once its index is ready
			incomplete = append(incomplete, l.Name)
		}
	}
	return all, incomplete
}
