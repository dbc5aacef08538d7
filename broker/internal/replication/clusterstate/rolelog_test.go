// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

func TestRoleLogSumsEqualEvents(t *testing.T) {
	var out strings.Builder
	var roles RoleLog
	log := slog.New(slog.NewTextHandler(&out, nil))
	for i := range uint32(1000) {
		roles.Add(control.ShardRef{Shard: i}, "s", replica.Event{Kind: replica.LostLeader, Generation: 7, Peer: "b1", Reason: "the leader is silent"})
		roles.Add(control.ShardRef{Shard: i}, "s", replica.Event{Kind: replica.SteppedDown, Reason: fmt.Sprint("file ", i)})
	}
	roles.WriteIfDue(log, 1)
	want := `msg="replica lost its leader" peer=b1 reason="the leader is silent" count=1000 shards="[s/0@7 s/1@7 s/2@7 s/3@7 s/4@7]"`
	if got := out.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != maxLines+1 || !strings.Contains(got, "reason=various count=937") {
		t.Errorf("log:\n%s", got)
	}
	out.Reset()
	roles.Add(control.ShardRef{}, "s", replica.Event{Kind: replica.BecameLeader})
	for tick := 2; tick <= 1+quietTicks; tick++ {
		roles.WriteIfDue(log, tick)
		if written := out.Len() > 0; written != (tick > quietTicks) {
			t.Errorf("tick %d: %q", tick, &out)
		}
	}
}
