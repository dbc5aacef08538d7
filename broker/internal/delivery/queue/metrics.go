// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire/batch"
)

const (
	// namedGroups is how many groups have metrics of their own; those of the others are added up.
	namedGroups = 1000
	// scrapeWithin is how long a scrape waits for a shard before using its previous values.
	scrapeWithin = time.Second
	// scrapeAtOnce is how many shards are asked at the same time.
	scrapeAtOnce = 16
)

// GroupMetrics is a Prometheus collector for a broker's groups, summed over its shards.
type GroupMetrics struct {
	shards func() []*host.Shard
	table  *router.Table
	wall   func() time.Time
	kinds  []kind
	count  *prometheus.Desc

	scraping sync.Mutex // keeps concurrent scrapes from applying their values out of order
	counters groupCounters

	mu     sync.Mutex
	latest map[weak.Pointer[host.Shard]][]groupStats // latest values of each shard; weak, as in [shardGroup]
}

// groupStats is the state of a group in one or more shards.
type groupStats struct {
	group.Info
	oldest      int64  // us; 0 for none
	readySince  int64  // when the ready message that has waited longest became ready (us); 0 for none
	consumers   int    // the most that one shard has
	work        uint64 // messages that a consumer is processing or could receive
	throttled   uint64 // shards in which the throttle withholds a message
	shards      int    // shards that the figures should cover
	exactShards int    // those of them whose figures are current and exact
}

// kind is one gauge.
type kind struct {
	desc *prometheus.Desc
	of   func(s *groupStats, now int64) float64
}

// NewGroupMetrics returns a collector for the groups of the given shards.
func NewGroupMetrics(shards func() []*host.Shard, table *router.Table, wall func() time.Time) *GroupMetrics {
	m := &GroupMetrics{
		shards: shards, table: table, wall: wall, latest: map[weak.Pointer[host.Shard]][]groupStats{},
		count: prometheus.NewDesc("margay_groups", "Consumer groups of the logs with a shard led by this broker.", nil, nil),
	}
	add := func(name, help string, of func(s *groupStats, now int64) float64) {
		m.kinds = append(m.kinds, kind{groupDesc(name, help), of})
	}
	gauge := func(name, help string, of func(s *groupStats) uint64) {
		add(name, help, func(s *groupStats, _ int64) float64 { return float64(of(s)) })
	}
	counter := func(name, help string, of func(t *batch.GroupTotals) uint64) {
		m.counters.kinds = append(m.counters.kinds, counterKind{groupDesc(name+"_total", help), of})
	}
	gauge("ready", "Messages that can be delivered now. Too high rather than too low while margay_group_exact_ratio is below 1.",
		func(s *groupStats) uint64 { return s.Ready })
	gauge("in_flight", "Messages delivered and not yet settled.", func(s *groupStats) uint64 { return s.InFlight })
	gauge("delayed", "Messages that are known to be due later.", func(s *groupStats) uint64 { return s.Delayed })
	gauge("work", "Messages in flight, and those that are ready unless the group is paused or at its dead letter limit. At most the throttle's max_running. Scale workers by it.",
		func(s *groupStats) uint64 { return s.work })
	gauge("throttled", "Shards in which the group's throttle withholds a ready message.", func(s *groupStats) uint64 { return s.throttled })
	add("exact_ratio", "Fraction of the log's shards that this broker leads and has counted exactly. The sum over all brokers is 1 if the gauges are exact.",
		func(s *groupStats, _ int64) float64 { return s.exactRatio() })
	gauge("dead", "Dead letters.", func(s *groupStats) uint64 { return s.Dead })
	add("oldest_seconds", "Age of the oldest message that is not settled.", func(s *groupStats, now int64) float64 { return since(s.oldest, now) })
	add("oldest_ready_seconds", "How long the oldest ready message has waited for a consumer. Delays, backoffs and messages in flight do not count.",
		func(s *groupStats, now int64) float64 { return since(s.readySince, now) })
	gauge("consumers", "Consumers of the group. One consumer can count on several brokers.", func(s *groupStats) uint64 { return uint64(s.consumers) })
	add("stalled_seconds", "Time without a delivery while a message is ready and a consumer has credit. A lasting nonzero value indicates a fault.",
		func(s *groupStats, now int64) float64 { return since(s.StalledAt, now) })
	counter("acked", "Messages that were acked.", func(t *batch.GroupTotals) uint64 { return t.Acked })
	counter("attempts", "Failed delivery attempts. Each led to a retry or a dead letter.", func(t *batch.GroupTotals) uint64 { return t.Attempts })
	counter("dead_letters", "Messages that became dead letters.", func(t *batch.GroupTotals) uint64 { return t.Dead })
	counter("redriven", "Dead letters requeued for delivery.", func(t *batch.GroupTotals) uint64 { return t.Redriven })
	counter("discarded", "Dead letters that were discarded.", func(t *batch.GroupTotals) uint64 { return t.Discarded })
	counter("expired", "Messages whose TTL ended while they waited for delivery, or that a cache has compacted away.", func(t *batch.GroupTotals) uint64 { return t.Expired })
	counter("cancelled", "Messages that were canceled.", func(t *batch.GroupTotals) uint64 { return t.Cancelled })
	counter("lost", "Messages deleted by retention or a trim before they were settled. An upper bound if the group has or had a filter.",
		func(t *batch.GroupTotals) uint64 { return t.Lost })
	return m
}

func groupDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("margay_group_"+name, help, []string{"log", "group"}, nil)
}

func since(at, now int64) float64 {
	if at == 0 {
		return 0
	}
	return max(0, time.Duration(now-at)*time.Microsecond).Seconds()
}

// Describe implements prometheus.Collector.
func (m *GroupMetrics) Describe(to chan<- *prometheus.Desc) {
	to <- m.count
	for i := range m.kinds {
		to <- m.kinds[i].desc
	}
	for _, k := range m.counters.kinds {
		to <- k.desc
	}
}

// Collect implements prometheus.Collector.
func (m *GroupMetrics) Collect(to chan<- prometheus.Metric) {
	m.scraping.Lock()
	shards := m.ask()
	all := m.sum(shards)
	sortByRightToSeries(all)
	counted := m.counters.update(shards, all[:min(len(all), namedGroups)], m.table.Load(), m.wall())
	m.scraping.Unlock()
	for _, c := range counted {
		to <- c
	}
	to <- prometheus.MustNewConstMetric(m.count, prometheus.GaugeValue, float64(len(all)))
	now := m.wall().UnixMicro()
	var rest groupStats // always exported, so that the metric names exist without groups
	for i := range all {
		if i >= namedGroups {
			rest.add(&all[i].groupStats)
			continue
		}
		all[i].shards = max(all[i].shards, all[i].logShards) // so that a shard which no broker reports is missed
		m.each(to, &all[i].groupStats, now, all[i].log, all[i].Name)
	}
	m.each(to, &rest, now, "", "")
}

func (m *GroupMetrics) each(to chan<- prometheus.Metric, s *groupStats, now int64, labels ...string) {
	for i := range m.kinds {
		k := &m.kinds[i]
		to <- prometheus.MustNewConstMetric(k.desc, prometheus.GaugeValue, k.of(s, now), labels...)
	}
}

// ask returns the latest values of the shards, and an empty list for those without groups.
func (m *GroupMetrics) ask() map[*host.Shard][]groupStats {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeWithin)
	defer cancel()
	open := map[*host.Shard]bool{}
	out := map[*host.Shard][]groupStats{}
	var scrapes errgroup.Group
	scrapes.SetLimit(scrapeAtOnce)
	for _, s := range m.shards() {
		if s.View().Groups == 0 {
			out[s] = nil
			continue
		}
		open[s] = true
		scrapes.Go(func() error {
			list, err := shardStats(ctx, s)
			m.mu.Lock()
			defer m.mu.Unlock()
			key := weak.Make(s)
			if err == nil {
				m.latest[key] = list
			} else if list, ok := m.latest[key]; ok {
				m.latest[key] = outdated(list)
			}
			return nil
		})
	}
	_ = scrapes.Wait() // a shard that fails keeps its previous values
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, list := range m.latest {
		if s := key.Value(); open[s] {
			out[s] = list
		} else {
			delete(m.latest, key)
		}
	}
	return out
}

// outdated returns a copy of a shard's previous values, of which none counts as exact.
func outdated(list []groupStats) []groupStats {
	list = slices.Clone(list) // another scrape may be reading it
	for i := range list {
		list[i].exactShards = 0
	}
	return list
}

// shardStats returns the state of one shard's groups.
func shardStats(ctx context.Context, s *host.Shard) ([]groupStats, error) {
	var infos []group.Info
	var ready []readyMessages
	var consumers []int
	err := inspect(ctx, s, func(v *group.View) {
		infos = v.Infos("", group.MaxGroups, false)
		for i := range infos {
			ready = append(ready, readyOf(v, &infos[i]))
			consumers = append(consumers, v.ConsumerCount(infos[i].Name))
		}
	})
	if err != nil {
		return nil, err
	}
	skew := s.Skew().Microseconds()
	out := make([]groupStats, len(infos))
	for i := range infos {
		out[i] = statsOf(&infos[i])
		if ctx.Err() == nil {
			out[i].oldest, _ = oldestAppend(s, &infos[i])
		}
		out[i].consumers = consumers[i]
		// Ages are computed from the wall clock. A zero time stays zero.
		out[i].readySince = max(ready[i].since(ctx, s)-skew, 0)
		out[i].oldest, out[i].StalledAt = max(out[i].oldest-skew, 0), max(out[i].StalledAt-skew, 0)
	}
	return out, nil
}

func statsOf(x *group.Info) groupStats {
	s := groupStats{Info: *x, work: x.InFlight, shards: 1}
	if x.Held != group.HeldPaused && x.Held != group.HeldDead { // those need an operator, not a worker
		s.work += x.Ready
	}
	if x.Slots > 0 { // further workers would get nothing
		s.work = min(s.work, uint64(x.Slots))
	}
	if x.Throttled {
		s.throttled = 1
	}
	if x.Exact {
		s.exactShards = 1
	}
	return s
}

func (s *groupStats) exactRatio() float64 {
	if s.shards == 0 {
		return 1
	}
	return float64(s.exactShards) / float64(s.shards)
}

// named is a group over all its shards.
type named struct {
	log       string
	logShards int
	rank      int // position among the groups of its log; see [sortByRightToSeries]
	groupStats
}

// urgency is highest for a group that an alert must name.
func (g *named) urgency() int {
	switch {
	case g.Dead > 0, g.Recent.Lost > 0:
		return 2
	case g.work > 0:
		return 1
	}
	return 0
}

// sortByRightToSeries lets the logs take turns, so that one with many groups cannot displace those of the others.
// Each log begins with its most urgent groups.
func sortByRightToSeries(all []named) {
	slices.SortFunc(all, func(a, b named) int {
		return cmp.Or(cmp.Compare(b.urgency(), a.urgency()), cmp.Compare(a.log, b.log), cmp.Compare(a.Name, b.Name))
	})
	ranked := map[string]int{}
	for i := range all {
		all[i].rank = ranked[all[i].log]
		ranked[all[i].log]++
	}
	slices.SortStableFunc(all, func(a, b named) int { return cmp.Compare(a.rank, b.rank) })
}

// sum adds up the shards of each group.
func (m *GroupMetrics) sum(shards map[*host.Shard][]groupStats) []named {
	groups := map[groupKey]*named{}
	table := m.table.Load()
	for s, list := range shards {
		l, ok := table.ByID(router.LogID(s.Ref.Log))
		if !ok || s.CheckLease() != nil { // another broker may lead the shard, and report it too
			continue
		}
		for i := range list {
			k := groupKey{l.Name, list[i].Name}
			if groups[k] == nil {
				groups[k] = &named{log: l.Name, logShards: len(l.Shards)}
				groups[k].Name = list[i].Name
			}
			groups[k].add(&list[i])
		}
	}
	out := make([]named, 0, len(groups))
	for _, g := range groups {
		out = append(out, *g)
	}
	return out
}

// add adds another shard, or another group.
func (s *groupStats) add(o *groupStats) {
	s.Ready += o.Ready
	s.InFlight += o.InFlight
	s.Delayed += o.Delayed
	s.Dead += o.Dead
	s.Recent.Lost += o.Recent.Lost
	s.work += o.work
	s.throttled += o.throttled
	s.shards += o.shards
	s.exactShards += o.exactShards
	s.consumers = max(s.consumers, o.consumers)
	s.readySince = earlier(s.readySince, o.readySince)
	s.oldest = earlier(s.oldest, o.oldest)
	s.StalledAt = earlier(s.StalledAt, o.StalledAt)
}

// earlier returns the earlier of two times, ignoring 0.
func earlier(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
