// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire/batch"
)

// keepCounters is how long a broker exports a group's counters after it last led a shard of the group.
const keepCounters = time.Hour

// groupCounters adds up what happened to each group while this broker led its shards. The counters
// never fall, and their sum over all brokers counts nothing twice. What a shard does between the last
// scrape and its closing is not counted.
type groupCounters struct {
	kinds  []counterKind
	series map[groupKey]*series // the zero key has the groups beyond namedGroups
	seen   map[shardGroup]batch.GroupTotals
}

type counterKind struct {
	desc *prometheus.Desc
	of   func(*batch.GroupTotals) uint64
}

type groupKey struct{ log, group string }

type shardGroup struct {
	shard *host.Shard
	id    uint64
}

type series struct {
	values []uint64 // by kind
	ledAt  time.Time
}

// update adds the changes since the last call, and returns all counters.
func (c *groupCounters) update(shards map[*host.Shard][]groupStats, table *router.Map, now time.Time) (all []prometheus.Metric) {
	c.seriesOf(groupKey{}).ledAt = now // always exported, so that the metric names exist without groups
	seen := make(map[shardGroup]batch.GroupTotals, len(c.seen))
	for shard, groups := range shards {
		l, ok := table.ByID(router.LogID(shard.Ref.Log))
		for i := 0; ok && i < len(groups); i++ {
			g := &groups[i]
			s, before := c.seriesOf(groupKey{l.Name, g.Name}), c.seen[shardGroup{shard, g.ID}]
			for j, k := range c.kinds {
				s.values[j] += k.of(&g.Recent) - min(k.of(&before), k.of(&g.Recent))
			}
			s.ledAt, seen[shardGroup{shard, g.ID}] = now, g.Recent
		}
	}
	c.seen = seen
	maps.DeleteFunc(c.series, func(_ groupKey, s *series) bool { return now.Sub(s.ledAt) > keepCounters })
	for key, s := range c.series {
		for j, k := range c.kinds {
			all = append(all, prometheus.MustNewConstMetric(k.desc, prometheus.CounterValue, float64(s.values[j]), key.log, key.group))
		}
	}
	return all
}

func (c *groupCounters) seriesOf(key groupKey) *series {
	if c.series == nil {
		c.series = map[groupKey]*series{}
	}
	if c.series[key] == nil {
		if len(c.series) > namedGroups {
			return c.series[groupKey{}]
		}
		c.series[key] = &series{values: make([]uint64, len(c.kinds))}
	}
	return c.series[key]
}
