// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"testing"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestCountsWithSkippedOffsetsAreMarked(t *testing.T) {
	simulate(t, testCountsWithSkippedOffsetsAreMarked)
}

func testCountsWithSkippedOffsetsAreMarked(t *testing.T) {
	f := start(t, Config{})
	var offsets []uint64
	for i := range uint64(100) { // more skips than a shard lists
		offsets = append(offsets, 2*i+1)
	}
	f.importAt(offsets, 200)
	ctx, c := t.Context(), f.node.Connect()
	group := c.Queue("s").Group("g")
	must(0, group.Ensure(ctx, client.GroupConfig{}))
	must(0, group.Seek(ctx, client.PlaceOffset(0, 0)))
	must(c.Subscribe(ctx, "s", client.Durable("d"), client.FromEarliest())).Close()

	if depth := parse[groupDepth](f.want(200, "GET /queues/s/groups/g/depth", "").body); depth.Exact || depth.Ready < 100 {
		t.Errorf("the group reports %+v", depth)
	}
	page := must(f.control.Consumers(ctx, control.UsageQuery{}, ""))
	if len(page.Items) != 2 || page.Totals.Exact {
		t.Errorf("got the consumers %+v, with the totals %+v", page.Items, page.Totals)
	}
	for _, x := range page.Items {
		if !x.LagIsUpperBound || x.Lag < 100 {
			t.Errorf("got %+v, want an upper bound of the lag", x)
		}
	}
	for l, err := range f.control.LogUsage(ctx, control.UsageQuery{}) {
		must(0, err)
		if want := l.Preset == control.PresetStream; l.Usage.RecordsIsUpperBound != want {
			t.Errorf("%s has the usage %+v", l.Log, l.Usage)
		}
	}
}
