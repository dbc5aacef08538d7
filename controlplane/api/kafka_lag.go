// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
)

// namedSeries is how many series of a Kafka group metric have names. The others share one.
const namedSeries = 1000

// lagByLog sums a group's offsets for each log. It does not set Preset and MeasuredAt.
func lagByLog(g *control.KafkaGroup) (all []control.ConsumerLag) {
	if g.Protocol == control.KafkaProtocolShare { // its queue groups already report this lag
		return nil
	}
	rows := slices.Concat(g.Offsets, g.Unassigned)
	slices.SortStableFunc(rows, func(a, b control.KafkaOffset) int { return cmp.Compare(a.Log, b.Log) })
	for i, o := range rows {
		if i == 0 || o.Log != rows[i-1].Log {
			all = append(all, control.ConsumerLag{
				Log: control.FullName(g.Tenant, g.Namespace, o.Log), Name: g.Name, Kind: control.ConsumerKafka,
				State: control.UsageCurrent,
			})
		}
		sum := &all[len(all)-1]
		if sum.Active = sum.Active || o.Member != ""; o.Updated.After(sum.Updated) {
			sum.Updated = o.Updated
		}
		if o.Latest == nil {
			sum.State, sum.Reason = control.UsagePartial, fmt.Sprintf("the leader of shard %d of %s did not respond in time", o.Shard, sum.Log)
		} else if o.Lag != nil {
			sum.Lag += *o.Lag
		}
		sum.Uncommitted += o.Uncommitted
		sum.LagIsLowerBound = sum.LagIsLowerBound || o.Latest == nil || o.Uncommitted > 0
	}
	return all
}

// consumers returns the Kafka groups of the selected logs. If a coordinator does not respond,
// all of those logs are incomplete.
func (k kafkaRoutes) consumers(ctx context.Context, q catalog.Query) (all []control.ConsumerLag, incomplete []string) {
	if !k.inUse(ctx) {
		return nil, nil
	}
	presets, namespaces := map[string]string{}, map[string]bool{}
	logs, _ := k.cfg.Cluster.FindLogs(ctx, q, catalog.Window{})
	if len(logs) == 0 {
		return nil, nil
	}
	for _, l := range logs {
		presets[l.Log], namespaces[l.Log[:strings.LastIndex(l.Log, "/")]] = l.Preset, true
	}
	// The lag of the other readers must still reach the caller in time.
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	groups, complete := k.groups(ctx,
		func(tenant, namespace string) bool { return namespaces[tenant+"/"+namespace] },
		func(log string) bool { return presets[log] != "" })
	for i := range groups {
		for _, row := range lagByLog(&groups[i]) {
			row.Preset, row.MeasuredAt = presets[row.Log], k.cfg.Wall().UTC()
			all = append(all, row)
		}
	}
	if !complete {
		incomplete = slices.Collect(maps.Keys(presets))
	}
	return all, incomplete
}

// KafkaMetrics returns a collector that asks the brokers for the Kafka groups and transactions on each
// scrape. It has no metrics until a Kafka client has used either. A group's lag needs the leaders of its
// offsets and of its topics, so no single broker could report it.
func (a *API) KafkaMetrics() prometheus.Collector { return kafkaMetrics{a.kafka} }

type kafkaMetrics struct{ kafkaRoutes }

func (kafkaMetrics) Describe(chan<- *prometheus.Desc) {}

func (m kafkaMetrics) Collect(to chan<- prometheus.Metric) {
	// A late scrape would lose all other metrics too.
	ctx, cancel := context.WithTimeout(context.Background(), brokerTimeout)
	defer cancel()
	if m.inUse(ctx) {
		var asking sync.WaitGroup // both may wait for a broker, and a scrape's timeout allows only one wait
		defer asking.Wait()
		asking.Go(func() { m.collectTransactions(ctx, to) })
		groups, complete := m.groups(ctx, func(_, _ string) bool { return true }, func(string) bool { return true })
		collectKafkaGroups(to, groups, complete)
	}
}

// series is one value of a metric with two labels.
type series struct {
	scope, group string
	value        float64
}

func collectKafkaGroups(to chan<- prometheus.Metric, groups []control.KafkaGroup, complete bool) {
	var members, lags, uncommitted []series
	for i := range groups {
		g := &groups[i]
		complete = complete && !g.Incomplete
		members = append(members, series{g.Tenant + "/" + g.Namespace, g.Name, float64(len(g.Members))})
		for _, row := range lagByLog(g) {
			lags = append(lags, series{row.Log, g.Name, float64(row.Lag)})
			uncommitted = append(uncommitted, series{row.Log, g.Name, float64(row.Uncommitted)})
		}
	}
	gauge := func(name, help string, value float64) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc("margay_kafka_"+name, help, nil, nil), prometheus.GaugeValue, value)
	}
	gauge("groups", "Consumer groups of Kafka clients.", float64(len(groups)))
	gauge("groups_complete", "1 if every coordinator and shard responded. Otherwise groups are missing, or their lag is too low.",
		map[bool]float64{true: 1}[complete])
	collectBounded(to, prometheus.NewDesc("margay_kafka_group_members", "Members of a Kafka group.", []string{"namespace", "group"}, nil), members)
	collectBounded(to, prometheus.NewDesc("margay_kafka_group_lag_records", "Retained offsets after a Kafka group's commits.", []string{"log", "group"}, nil), lags)
	collectBounded(to, prometheus.NewDesc("margay_kafka_group_uncommitted_records",
		"Retained offsets in the shards in which a Kafka group has no commit. Unless this is 0, its lag is a lower bound.",
		[]string{"log", "group"}, nil), uncommitted)
}

// collectBounded sends the first series by name, and the sum of the rest with empty labels.
func collectBounded(to chan<- prometheus.Metric, desc *prometheus.Desc, all []series) {
	slices.SortFunc(all, func(a, b series) int { return cmp.Or(cmp.Compare(a.scope, b.scope), cmp.Compare(a.group, b.group)) })
	rest := 0.0
	for i, s := range all {
		if i < namedSeries {
			to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, s.value, s.scope, labelOf(s.group))
		} else {
			rest += s.value
		}
	}
	to <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, rest, "", "")
}

// labelOf returns the label for a name that a client chose. A name with unprintable characters is
// quoted, because the exposition format would pass most of them on.
func labelOf(name string) string {
	if needsQuotes(name) {
		return strconv.Quote(name)
	}
	return name
}

// needsQuotes is also true for a name that is the label of another. Two series with the same labels
// would fail the whole scrape.
func needsQuotes(name string) bool {
	if strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return true
	}
	inner, err := strconv.Unquote(name)
	return err == nil && needsQuotes(inner)
}
