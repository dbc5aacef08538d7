// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestDroppedMessagesStayCountedAfterAFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3), Unmatched: new(control.UnmatchedDrop)})
		q := x.Connect().Queue("s")
		must(0, q.Group("eu").Ensure(soon(t), client.GroupConfig{Filter: client.MatchKeys("eu")}))(t)
		for _, key := range []string{"us", "eu", "cn"} {
			must(q.Push(ctx, client.Record{Key: []byte(key)}))(t)
		}
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		time.Sleep(5 * time.Second)
		if m := x.metricSums(); m["margay_queue_dropped"] != 2 || m["margay_queue_unmatched"] != 0 {
			t.Errorf("got %v", m)
		}
		for l, err := range x.api.LogUsage(ctx, control.UsageQuery{Sort: "dropped"}) {
			if u := must(l, err)(t).Usage; u.Dropped != 2 || u.Unmatched != 0 || u.UnmatchedIsEstimate {
				t.Errorf("got %+v", u)
			}
		}
	})
}
