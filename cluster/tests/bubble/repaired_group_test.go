// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"path"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/storage/inspect"
	"margay.dev/wire/control"
)

func TestGroupPassesRetriesThatARepairHasDeleted(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, x, ctx := newArchive(t, b), startBrokers(t, b), t.Context()
		a.use(x.Node)
		x.create(control.PresetStream, control.LogSpec{Shards: new(1), Replicas: new(1), SegmentBytes: new(int64(8 << 10))})
		a.write(0, 30)
		must(0, a.client.Queue("s").Group("g").Ensure(ctx, client.GroupConfig{From: client.PlaceEarliest()}))(t)
		g := must(a.client.Queue("s").Consume(ctx, "g"))(t)
		for range 30 {
			must(0, must(nextMessage(timeout(t, patience), g))(t).Nack(ctx, 10*time.Second))(t)
		}
		g.Close()

		n := x.leader()
		n.Stop()
		second := slices.Sorted(slices.Values(n.files("shards", ".seg")))[1]
		must(0, n.disk.Remove(second))(t)
		must(inspect.Repair(n.disk, path.Dir(second), time.Now(), shard.NewSalvage(control.MaxDedupWindow)))(t)
		n.Boot()
		x.awaitOnline()
		time.Sleep(10 * time.Second)
		left, gaps := a.replay()
		if gaps != 1 {
			t.Fatalf("the repair has left the offsets %v and %d gaps", left, gaps)
		}
		a.wantDrained(uint64(len(left)))
	})
}
