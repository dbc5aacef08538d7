// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"fmt"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestRelayContinuesWhileAQueueGrows(t *testing.T) {
	r, ctx := newRig(t), await.Within(t)
	_, err := r.admin.CreateQueue(ctx, admin.QueueSpec{Name: "jobs", Unmatched: new(control.UnmatchedDrop)})
	must(t, err)
	g := r.client.Queue("jobs").Group("g")
	must(t, g.Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("job/#")}))
	insert := func(from, to int) {
		for i := from; i < to; i++ {
			r.insert(outbox.Message{Log: "jobs", Key: fmt.Append(nil, "job/", i), DedupID: fmt.Sprint(i)})
		}
	}
	r.start()
	insert(0, 20)
	_, err = r.admin.UpdateQueue(ctx, "jobs", 0, admin.QueuePatch{Shards: new(4), MoveKeys: true})
	must(t, err)
	insert(0, 60) // the first rows are repeats, and most of their keys have moved
	r.awaitCount("true", 0)
	info, err := g.Info(ctx, client.Counted())
	must(t, err)
	if info.Ready != 60 || len(info.Shards) != 4 {
		t.Errorf("the group has %d messages in %d shards, want 60 in 4", info.Ready, len(info.Shards))
	}
}
