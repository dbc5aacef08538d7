// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/replica"
)

func TestRoleLogSumsEqualEvents(t *testing.T) {
	var out strings.Builder
	var roles roleLog
	log := slog.New(slog.NewTextHandler(&out, nil))
	for i := range uint32(1000) {
		roles.add(Ref{Shard: i}, "s", replica.Event{Kind: replica.LostLeader, Generation: 7, Peer: "b1", Reason: "the leader is silent"})
		roles.add(Ref{Shard: i}, "s", replica.Event{Kind: replica.SteppedDown, Reason: fmt.Sprint("file ", i)})
	}
	roles.writeIfDue(log, 1)
	want := `msg="replica lost its leader" peer=b1 reason="the leader is silent" count=1000 shards="[s/0@7 s/1@7 s/2@7 s/3@7 s/4@7]"`
	if got := out.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != maxRoleLines+1 || !strings.Contains(got, "reason=various count=937") {
		t.Errorf("log:\n%s", got)
	}
	out.Reset()
	roles.add(Ref{}, "s", replica.Event{Kind: replica.BecameLeader})
	for tick := 2; tick <= 1+roleLogTicks; tick++ {
		roles.writeIfDue(log, tick)
		if written := out.Len() > 0; written != (tick > roleLogTicks) {
			t.Errorf("tick %d: %q", tick, &out)
		}
	}
}

func TestStallsAddUpUnlessTheyAreRare(t *testing.T) {
	for _, tc := range []struct {
		stall, every time.Duration
		slow         bool
	}{
		{4 * time.Second, time.Hour, false},
		{time.Second, 15 * time.Second, false},
		{4 * time.Second, 30 * time.Second, true},
		{1200 * time.Millisecond, 1300 * time.Millisecond, true},
	} {
		var r stallRecord
		for now := TickInterval; now < 10*time.Minute; now += TickInterval {
			took := now % tc.every
			if took < stallAfter || took > tc.stall {
				took = 0
			}
			r.observe(time.Hour+now, TickInterval, took)
			if slow := time.Hour+now < r.slowUntil; slow != tc.slow && (slow || now > 2*time.Minute) {
				t.Fatalf("stalls of %v every %v: slow is %t after %v", tc.stall, tc.every, slow, now)
			}
		}
	}
}
