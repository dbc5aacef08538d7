// SPDX-License-Identifier: Apache-2.0

package main

import "testing"

func TestFirstGroupNeedsConsentToSkipWaitingMessages(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q --shards 1", "push q a", "push q b", "queue create empty", "stream create s", "pub s a",
		"queue create recent --shards 2", "push recent a")
	for _, line := range []string{"group create q g", "consume q --group g --ack --wait 10ms", "work q --group g --count 1 true"} {
		h.wantOutput(line+" --from latest", 2, "skips 2 waiting messages")
		if t.Failed() {
			return // the worker would wait for a job
		}
	}
	h.wantOutput("group create q g --from 1", 2, "skips up to 1 waiting message")
	h.wantOutput("group create q g --from 2200-01-01", 2, "skips up to 2 waiting messages")
	manifest := "tenants: [{name: default, namespaces: [{name: default, queues: [{name: q, shards: 1, groups: [{name: g, from: latest}]}]}]}]"
	if got := h.run(manifest, "apply", "-f", "-"); got.code != 2 {
		t.Errorf("apply: got %+v, want exit 2", got)
	}

	for _, harmless := range []string{
		"empty g --from latest", "recent g --from=-1h", "s g --from latest", "q tap --from latest --delete-after 1h", "q eu --from latest --key eu",
	} {
		h.wantOutput("group create "+harmless, 0, "is ready")
	}
	h.ok("group", "delete", "q", "eu", "--yes")
	h.ok("group", "delete", "q", "tap", "--yes")
	h.wantOutput("group create q g --from latest --yes", 0, "is ready")
	h.wantOutput("group create q g --from latest", 0, "is ready")
	h.wantOutput("group create q second --from latest", 0, "is ready")
}
