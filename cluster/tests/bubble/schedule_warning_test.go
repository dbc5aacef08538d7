// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestScheduleWarningNeedsOnlyItsOwnShard(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.createSpread(control.PresetQueue)
		q := x.Connect().Queue("s")
		must(0, q.Group("g").Ensure(ctx, client.GroupConfig{Filter: &client.KeyFilter{Keys: []string{"other"}}}))(t)
		shards := map[string]uint32{}
		for i := range 10 {
			s := q.Schedule(fmt.Sprint("s", i))
			must(s.Create(ctx, client.ScheduleConfig{Every: time.Hour}))(t)
			shards[s.Name()] = must(s.Run(ctx))(t).Shard
		}
		down, _ := x.loseShard()
		warned := 0
		for name, shard := range shards {
			if int(shard) == down {
				continue
			}
			begin := time.Now()
			if client.Internal.ScheduleWarnings(ctx, q)(name) == "" || time.Since(begin) > time.Second {
				t.Errorf("%s has no warning, or only after %s", name, time.Since(begin))
			}
			warned++
		}
		if warned == 0 {
			t.Error("all schedules are in the lost shard")
		}
	})
}
