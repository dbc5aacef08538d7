// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"maps"
	"time"
	"weak"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire/batch"
)

// keepCounters is how long a broker exports a group's counters after it last led a shard of the group.
// They end sooner if it learns that the group was deleted.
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
	shard weak.Pointer[host.Shard] // weak, because no scrape may follow the shard's deletion
	id    uint64
}

type series struct {
	values []uint64 // by kind
	ledAt  time.Time
	log    batch.LogID // tells a log from an earlier one of the same name
}

// update adds the changes since the last call, and returns all counters. Of the shards' groups, only those in own
// have a series. They are the groups that have gauges, because alerts compare the two.
func (c *groupCounters) update(shards map[*host.Shard][]groupStats, own []named, table *router.Map, now time.Time) (all []prometheus.Metric) {
	c.dropDeleted(shards, table)
	hasSeries := make(map[groupKey]bool, len(own))
	for i := range own {
		hasSeries[groupKey{own[i].log, own[i].Name}] = true
	}
	c.seriesOf(groupKey{}, batch.LogID{}).ledAt = now // always exported, so that the metric names exist without groups
	seen := make(map[shardGroup]batch.GroupTotals, len(c.seen))
	for shard, groups := range shards {
		l, ok := table.ByID(router.LogID(shard.Ref.Log))
		for i := 0; ok && i < len(groups); i++ {
			g := &groups[i]
			key := shardGroup{weak.Make(shard), g.ID}
			name := groupKey{l.Name, g.Name}
			// Below the limit, own lacks only the groups whose lease has lapsed, and those keep their series.
			keeps := len(own) < namedGroups && c.series[name] != nil
			if !hasSeries[name] && !keeps {
				delete(c.series, name)
				name = groupKey{}
			}
			s, before := c.seriesOf(name, shard.Ref.Log), c.seen[key]
			for j, k := range c.kinds {
				s.values[j] += k.of(&g.Recent) - min(k.of(&before), k.of(&g.Recent))
			}
			s.ledAt, seen[key] = now, g.Recent
		}
	}
	c.seen = seen
	maps.DeleteFunc(c.series, func(_ groupKey, s *series) bool {
		crowded := len(c.series) > namedGroups+1 // the groups that are led here come first
		return now.Sub(s.ledAt) > keepCounters || (crowded && !s.ledAt.Equal(now))
	})
	for key, s := range c.series {
		for j, k := range c.kinds {
			all = append(all, prometheus.MustNewConstMetric(k.desc, prometheus.CounterValue, float64(s.values[j]), key.log, key.group))
		}
	}
	return all
}

// dropDeleted removes the series of deleted logs, and of groups that are in none of their log's
// shards here. A broker that leads no shard of a log cannot know its groups, and keeps their series.
func (c *groupCounters) dropDeleted(shards map[*host.Shard][]groupStats, table *router.Map) {
	led := map[batch.LogID]map[string]bool{}
	for shard, groups := range shards {
		if led[shard.Ref.Log] == nil {
			led[shard.Ref.Log] = map[string]bool{}
		}
		for i := range groups {
			led[shard.Ref.Log][groups[i].Name] = true
		}
	}
	maps.DeleteFunc(c.series, func(key groupKey, s *series) bool {
		_, exists := table.ByID(router.LogID(s.log))
		groups, leads := led[s.log]
		return key != groupKey{} && (!exists || (leads && !groups[key.group]))
	})
}

func (c *groupCounters) seriesOf(key groupKey, log batch.LogID) *series {
	if c.series == nil {
		c.series = map[groupKey]*series{}
	}
	if c.series[key] == nil {
		c.series[key] = &series{values: make([]uint64, len(c.kinds)), log: log}
	}
	return c.series[key]
}
