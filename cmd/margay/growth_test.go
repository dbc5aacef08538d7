// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestQueueGrowsOnceEveryLossIsConfirmed(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "cache create c",
		"group create q plain", "group create q ordered --order key", "group create q slow --rate 1/s", "group create q narrow --max-running 3")
	h.wantOutput("queue update q --shards 2", 4, control.LossOfGrowth)
	h.wantOutput("queue update q --shards 1025 --move-keys", 4, "1024")
	h.wantOutput("cache update c --shards 2", 4, "docs/guide/caches.md#more-shards")
	h.wantOutput("cache update c --shards 2 --move-keys", 4, "docs/guide/caches.md#more-shards")
	h.wantQuiet("queue update q --shards 2 --move-keys") // no group has a message

	h.ok("push", "q", "job", "--key", "k")
	losses := []string{"beyond its limits (groups: ordered;", "part of the throttle (groups: narrow, slow;", "at once, one in each shard (groups: narrow;"}
	const manifest = "tenants: [{name: default, namespaces: [{name: default, queues: [{name: q, shards: 4}]}]}]"
	applied := h.run(manifest, "apply", "-f", "-", "--move-keys")
	for _, loss := range losses {
		h.wantOutput("queue update q --shards 4 --move-keys", 2, loss)
		if applied.code != 2 || !strings.Contains(strings.Join(strings.Fields(applied.err), " "), loss) {
			t.Errorf("apply: %+v, want %q", applied, loss)
		}
	}
	h.wantOutput("queue info q -o json", 0, `"shards":2,`)

	if got := h.run(manifest, "apply", "-f", "-", "--move-keys", "--yes"); got.code != 0 {
		t.Fatalf("apply: %+v", got)
	}
	h.wantOutput("queue update q --shards 5 --move-keys --yes -o json", 0, `"shards":5,"first_shards":1,`)
	h.wantOutput("group info q narrow -o json", 0, `"shard":4`)
	h.wantOutput("queue update q --shards 3 --move-keys", 4, "cannot be removed")
}
