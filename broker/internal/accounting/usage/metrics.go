// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire/control"
)

// namedSeries is how many logs or cursors have a series of their own in each metric. The others are
// added up in a series with empty labels, which is always exported.
const namedSeries = 1000

// Collector is a Prometheus collector for the logs and cursors of a broker.
type Collector struct {
	meter                           *Meter
	access                          func() *brokerapi.Access
	quotas, names                   *prometheus.Desc
	bytes, disk, records, keys, lag *prometheus.Desc
	groups                          *prometheus.Desc
	lost, unattended, conditions    *prometheus.Desc
	counters                        [4]*prometheus.Desc // in the order of quota.Traffic
	queueGauges                     []queueGauge
	processorGauges                 []processorGauge

	mu      sync.Mutex
	latest  map[host.Ref]brokerapi.ShardUsage // stands in for a shard that is too busy to respond
	traffic trafficSeries
}

// NewCollector returns a collector that measures with m during each scrape.
func NewCollector(m *Meter, access func() *brokerapi.Access) *Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"log"}, labels...), nil)
	}
	return &Collector{
		meter: m, access: access, queueGauges: newQueueGauges(), processorGauges: newProcessorGauges(),
		quotas: prometheus.NewDesc("margay_quota_used_ratio",
			"This broker's use of a limit, as a fraction of it. The sum over all brokers is the cluster's.", []string{"scope", "quota"}, nil),
		names:      desc("margay_log_kafka_name_info", "1 for each log in margay_log_bytes whose Kafka topic has another name.", "kafka_name"),
		bytes:      desc("margay_log_bytes", "Size of the segments of the shards that this broker leads. The sum over all brokers counts each shard once."),
		disk:       desc("margay_log_disk_bytes", "Size of the segments on this broker's disk, as leader or follower."),
		records:    desc("margay_log_records", "Retained records in the shards that this broker leads."),
		keys:       desc("margay_log_keys", "Keys in the cache shards that this broker leads."),
		groups:     desc("margay_log_groups", "Consumer groups of a log. Each broker that leads one of its shards counts all of them."),
		lag:        desc("margay_cursor_lag_records", "Records that a durable subscription has not committed, in the shards that this broker leads.", "cursor"),
		lost:       desc("margay_cursor_lost_records", "Records of a stream that retention or a trim has deleted after the cursor of a processor, or of a durable subscription that is not open. It has lost up to so many.", "cursor"),
		unattended: desc("margay_processor_unattended_records", "Unprocessed records in the shards on which no member has worked for 15 s. The log is the processor's input.", "processor"),
		conditions: desc("margay_log_condition", "Shards that refuse requests, or have lost records, for the named reason.", "condition"),
		counters: [...]*prometheus.Desc{
			desc("margay_log_in_bytes_total", "Bytes published to a log, after compression."),
			desc("margay_log_in_records_total", "Records published to a log."),
			desc("margay_log_out_bytes_total", "Bytes delivered or read from a log."),
			desc("margay_log_out_records_total", "Records delivered or read from a log."),
		},
	}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range append([]*prometheus.Desc{c.bytes, c.disk, c.records, c.keys, c.groups, c.lag, c.lost, c.unattended, c.conditions, c.quotas, c.names}, c.counters[:]...) {
		to <- d
	}
	for _, q := range c.queueGauges {
		to <- q.desc
	}
	for _, g := range c.processorGauges {
		to <- g.desc
	}
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(to chan<- prometheus.Metric) {
	table := c.meter.Table.Load()
	bytes, disk, records, keys, lag := gauge{}, gauge{}, gauge{}, gauge{}, gauge{}
	groups, lost, unattended, conditions := gauge{}, gauge{}, gauge{}, gauge{}
	used := quotaUse{access: c.access(), ratios: gauge{}}
	queues := map[string][]*brokerapi.ShardUsage{}
	processors := map[string][]*brokerapi.ProcessorUsage{}
	shards := c.shards()
	for ref, u := range shards {
		l, ok := table.ByID(router.LogID(ref.Log))
		if !ok {
			continue
		}
		used.addShard(l.Name, &u)
		if info, ok := l.Info.(*control.Log); ok && info.Keep == control.KeepUnsettled {
			queues[l.Name] = append(queues[l.Name], &u)
		}
		if u.Processor != nil {
			processors[l.Name] = append(processors[l.Name], u.Processor)
		}
		bytes[series{l.Name}] += float64(u.Bytes)
		records[series{l.Name}] += float64(u.Records())
		if u.Keys != nil {
			keys[series{l.Name}] += float64(*u.Keys)
		}
		if n := countGroups(&u); n > 0 {
			groups[series{l.Name}] = max(groups[series{l.Name}], float64(n))
		}
		for _, x := range u.Conditions {
			conditions[series{l.Name, x.Name}]++
		}
		first := shards[host.Ref{Log: ref.Log}] // empty if another broker leads it
		for _, x := range u.WithUnopened(&first).Consumers {
			if x.Kind != control.ConsumerSubscription {
				continue
			}
			lag[series{l.Name, x.Name}] += float64(x.Lag)
			if x.Lost > 0 {
				lost[series{l.Name, x.Name}] += float64(x.Lost)
			}
			if name, found := strings.CutPrefix(x.Name, control.ProcessorCursorPrefix); found && !x.Active {
				unattended[series{l.Name, name}] += float64(x.Lag + x.Lost)
			}
		}
	}
	for _, held := range c.meter.Host.Copies() {
		if l, ok := table.ByID(router.LogID(held.Ref.Log)); ok {
			disk[series{l.Name}] += float64(held.DiskBytes())
		}
	}
	for desc, g := range map[*prometheus.Desc]gauge{c.bytes: bytes, c.disk: disk, c.records: records, c.keys: keys, c.groups: groups} {
		for s, n := range g.largest(namedSeries) {
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, n, s[0])
		}
	}
	for _, q := range c.queueGauges {
		q.collect(to, queues)
	}
	for _, g := range c.processorGauges {
		g.collect(to, processors)
	}
	c.collectNames(to, table, bytes)
	for desc, g := range map[*prometheus.Desc]gauge{c.lag: lag, c.lost: lost, c.unattended: unattended, c.conditions: conditions} {
		for s, n := range g.largest(namedSeries) {
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, n, s[:]...)
		}
	}
	c.mu.Lock()
	traffic := c.meter.Quotas.Traffic()
	counted := c.traffic.update(traffic, namedSeries)
	c.mu.Unlock()
	for log, totals := range counted {
		for i, n := range totals {
			to <- prometheus.MustNewConstMetric(c.counters[i], prometheus.CounterValue, float64(n), log)
		}
	}
	used.addClients(traffic, c.meter.Quotas.Connections())
	ratios := used.ratios.largest(namedSeries)
	ratios[series{}] = 0 // a sum of different quotas would mean nothing
	for s, n := range ratios {
		to <- prometheus.MustNewConstMetric(c.quotas, prometheus.GaugeValue, n, s[:]...)
	}
}

// collectNames exports the real names of the logs that have series of their own.
func (c *Collector) collectNames(to chan<- prometheus.Metric, table *router.Map, bytes gauge) {
	to <- prometheus.MustNewConstMetric(c.names, prometheus.GaugeValue, 0, "", "")
	for s := range bytes.largest(namedSeries) {
		l, found := table.ByName(s[0])
		if !found {
			continue
		}
		if info, ok := l.Info.(*control.Log); ok && control.RealName(l.Name, info.KafkaName) != l.Name {
			to <- prometheus.MustNewConstMetric(c.names, prometheus.GaugeValue, 1, l.Name, info.KafkaName)
		}
	}
}

// shards returns the latest figures of each open shard. The caller must not modify them.
func (c *Collector) shards() map[host.Ref]brokerapi.ShardUsage {
	open := c.meter.Host.Shards()
	all := make(map[host.Ref]brokerapi.ShardUsage, len(open))
	for _, u := range c.meter.measure(context.Background(), open) {
		all[u.Shard] = u
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range open {
		_, measured := all[s.Ref]
		if u, ok := c.latest[s.Ref]; ok && !measured && s.CheckLease() == nil {
			all[s.Ref] = u
		}
	}
	c.latest = all
	return all
}

// series holds the labels of a metric. The zero value is the sum of those without their own.
type series [2]string

type gauge map[series]float64

// largest returns the n largest values, and the sum of the others.
func (g gauge) largest(n int) gauge {
	order := slices.SortedFunc(maps.Keys(g), func(a, b series) int {
		return cmp.Or(cmp.Compare(g[b], g[a]), slices.Compare(a[:], b[:]))
	})
	out := gauge{{}: 0}
	for i, s := range order {
		if i < n {
			out[s] = g[s]
		} else {
			out[series{}] += g[s]
		}
	}
	return out
}

// trafficSeries bounds the traffic counters. A log keeps its series until it is deleted, because a
// counter must not fall.
type trafficSeries struct {
	last  map[string]quota.Traffic
	named map[string]bool
	rest  [4]uint64
}

// update returns the totals of up to limit logs, and those of the others under the empty name.
func (t *trafficSeries) update(now map[string]quota.Traffic, limit int) map[string][4]uint64 {
	out, named := map[string][4]uint64{}, map[string]bool{}
	for log := range t.named {
		if x, ok := now[log]; ok {
			out[log], named[log] = x.Totals, true
		}
	}
	for _, log := range slices.Sorted(maps.Keys(now)) {
		if named[log] {
			continue
		}
		if len(named) < limit {
			out[log], named[log] = now[log].Totals, true
			continue
		}
		for i, n := range now[log].Totals {
			t.rest[i] += n - min(n, t.last[log].Totals[i])
		}
	}
	t.last, t.named, out[""] = now, named, t.rest
	return out
}

// quotaUse adds up the fraction of each limit that this broker uses.
type quotaUse struct {
	access *brokerapi.Access // may be nil
	ratios gauge             // by scope and limit
}

// each calls f with the quotas that apply to a log, or with that of a tenant.
func (u *quotaUse) each(name string, f func(scope string, q control.Quota)) {
	if u.access == nil {
		return
	}
	tenant, _, isLog := strings.Cut(name, "/")
	if f(tenant, u.access.Quotas[tenant]); isLog {
		f(name, u.access.Quotas[name])
	}
}

func (u *quotaUse) add(scope, name string, used float64, limit int64) {
	if limit > 0 {
		u.ratios[series{scope, name}] += used / float64(limit)
	}
}

func (u *quotaUse) addShard(log string, s *brokerapi.ShardUsage) {
	u.each(log, func(scope string, q control.Quota) {
		u.add(scope, "stored_bytes", float64(s.LiveBytes), q.StoredBytes)
		if s.Shard.Shard == 0 { // so that one broker counts the log
			u.add(scope, "logs", 1, q.Logs)
		}
	})
}

func (u *quotaUse) addClients(traffic map[string]quota.Traffic, connections map[string]int64) {
	for log, t := range traffic {
		u.each(log, func(scope string, q control.Quota) {
			u.add(scope, "bytes_in", t.Rates[0], q.BytesIn)
			u.add(scope, "records_in", t.Rates[1], q.RecordsIn)
			u.add(scope, "bytes_out", t.Rates[2], q.BytesOut)
			u.add(scope, "records_out", t.Rates[3], q.RecordsOut)
		})
	}
	for tenant, n := range connections {
		u.each(tenant, func(scope string, q control.Quota) { u.add(scope, "connections", float64(n), q.Connections) })
	}
}
