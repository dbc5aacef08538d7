// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/wire/control"
)

func TestKafkaGroupMetricsAreBoundedAndKeepTheirSum(t *testing.T) {
	const count = namedSeries + 50
	var groups []control.KafkaGroup
	for i := range count {
		groups = append(groups, control.KafkaGroup{
			Tenant: "a", Namespace: "b", Name: fmt.Sprint(i), Members: make([]control.KafkaMember, 2),
			Offsets: []control.KafkaOffset{{Log: "t", Latest: new(int64(9)), Lag: new(int64(1))}, {Log: "t", Shard: 1, Latest: new(int64(9)), Lag: new(int64(1))}},
		})
	}
	r := prometheus.NewRegistry()
	r.MustRegister(prometheus.CollectorFunc(func(to chan<- prometheus.Metric) { collectKafkaGroups(to, groups, true) }))
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, f := range families {
		sum := 0.0
		for _, m := range f.GetMetric() {
			sum += m.GetGauge().GetValue()
		}
		got[f.GetName()] = fmt.Sprint(len(f.GetMetric()), sum)
	}
	for _, name := range []string{"margay_kafka_group_members", "margay_kafka_group_lag_records"} {
		if want := fmt.Sprint(namedSeries+1, 2*count); got[name] != want {
			t.Errorf("%s: got series and sum %q, want %q", name, got[name], want)
		}
	}
}
