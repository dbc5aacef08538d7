// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"strings"
	"testing"
)

func TestRepeatedPurgeKeepsLaterMessages(t *testing.T) {
	simulate(t, testRepeatedPurgeKeepsLaterMessages)
}

func testRepeatedPurgeKeepsLaterMessages(t *testing.T) {
	f := start(t, Config{})
	f.pushJob("")
	f.want(204, f.receive("wait=30s")[0].do("ack"), "")
	f.pushJob("delay=1h")
	f.pushJob("")
	f.key("worker", "consume:default/q").want(403, "POST /queues/q/purge", "")
	f.want(400, "POST /queues/q/purge?before=", "")
	manager := f.key("manager", "manage:default/q")
	plan := parse[purgeResult](manager.want(200, "POST /queues/q/purge?dry_run=true", "").body)
	for range 2 {
		f.pushJob("")
		manager.want(200, "POST /queues/q/purge?before="+plan.Before, "")
	}
	f.pushJob("")
	rest := parse[purgeResult](manager.want(200, "POST /queues/q/purge", "").body)
	if *plan.Count != 2 || *rest.Count != 3 || len(f.receive("wait=0")) != 0 {
		t.Errorf("purged %d messages and then %d; want 2 and 3, and none to remain", *plan.Count, *rest.Count)
	}
}

func TestPurgeRefusesStreamsAndCaches(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := start(t, Config{})
		f.want(200, post, "record")
		for _, request := range []string{"s/purge?dry_run=true", "s/purge", "s/purge?before=0/0", "c/purge"} {
			if r := f.try("POST /queues/"+request, ""); r.status != 400 || !strings.Contains(r.body, "not a queue") {
				t.Errorf("%s: got %d %s", request, r.status, r.body)
			}
		}
		if r := f.want(200, "POST /streams/s/trim?before=latest&dry_run=true", ""); parse[trimResult](r.body).Deleted != 1 {
			t.Errorf("the stream has lost its record: %s", r.body)
		}
	})
}
