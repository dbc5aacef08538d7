// SPDX-License-Identifier: Apache-2.0

package httpapi

import "testing"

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
