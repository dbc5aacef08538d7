// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/json"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

func TestMembershipWithoutHistoriesEndsWithItsTopic(t *testing.T) {
	// Release 0.7 stored this form. The member is assigned partition 0 of the topic "t".
	const stored = `{"generation":1,"protocol_type":"consumer","protocol":"range","members":[{"id":"m",` +
		`"session_timeout":10000000000,"rebalance_timeout":10000000000,"protocols":[{"name":"range"}],` +
		`"assignment":"AAAAAAABAAF0AAAAAQAAAAD/////"}]}`
	var m Membership
	if err := json.Unmarshal([]byte(stored), &m); err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1_800_000_000, 0)
	g := Restore(now, m)
	for _, step := range []struct {
		log     batch.LogID
		members int
	}{{batch.LogID{1}, 1}, {batch.LogID{2}, 0}} {
		g.Follow(now, func(string) (History, bool) { return History{Log: step.log}, true })
		if g.Len() != step.members {
			t.Errorf("with the log %s, the group has %d members, want %d", step.log, g.Len(), step.members)
		}
	}
}
