// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"maps"
	"testing"

	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/internal/brokerapi"
)

func TestGaugesNameTheLargestAndSumTheRest(t *testing.T) {
	got := gauge{{"a"}: 1, {"b"}: 9, {"c"}: 2, {"d"}: 5}.largest(2)
	if want := (gauge{{"b"}: 9, {"d"}: 5, {}: 3}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTrafficCountersNeverFall(t *testing.T) {
	var series trafficSeries
	for i, step := range []struct{ totals, want map[string]uint64 }{
		{map[string]uint64{"m": 1}, map[string]uint64{"m": 1, "": 0}},
		{map[string]uint64{"a": 5, "b": 2, "m": 2}, map[string]uint64{"m": 2, "": 7}},
		{map[string]uint64{"a": 6, "m": 2}, map[string]uint64{"m": 2, "": 8}},
		{map[string]uint64{"a": 9}, map[string]uint64{"a": 9, "": 8}},
	} {
		now, got := map[string]quota.Traffic{}, map[string]uint64{}
		for log, n := range step.totals {
			now[log] = quota.Traffic{Totals: [4]uint64{n}}
		}
		for log, totals := range series.update(now, 1) {
			got[log] = totals[0]
		}
		if !maps.Equal(got, step.want) {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
}

func TestReportOmitsTheConsumersOfTheFullestShards(t *testing.T) {
	var shards []brokerapi.ShardUsage
	for _, n := range []int{9, 0, 2, 3} {
		shards = append(shards, brokerapi.ShardUsage{Bytes: int64(n), Consumers: make([]brokerapi.ConsumerUsage, n)})
	}
	truncate(shards, 10)
	for _, s := range shards {
		if want := s.Bytes == 9; s.Truncated != want || (!want && int64(len(s.Consumers)) != s.Bytes) || (want && s.Consumers != nil) {
			t.Errorf("the shard with %d consumers keeps %d, truncated %t", s.Bytes, len(s.Consumers), s.Truncated)
		}
	}
}
