// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestSpareWithAWrongClockTakesACopy(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
		r.wipe("b4")
		r.nodes["b4"].ahead, r.nodes["b4"].unfit = time.Second, "the clock differs from the control plane's by 1s"
		r.nodes["b3"].down = true
		r.run(90)
		if s := r.shard(); !slices.Equal(s.Replicas, []string{"b1", "b2", "b4"}) || s.Leader == "b4" {
			t.Errorf("after healing: %+v", s)
		}
	})
}

func TestBrokerTimeIgnoresOneClock(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
		for _, ahead := range []time.Duration{time.Hour, -time.Hour} {
			r.nodes["b1"].ahead = ahead
			if r.beat(); !r.BrokerTime().Equal(time.Now()) {
				t.Errorf("b1 is %v ahead, and the brokers' time is %v", ahead, time.Until(r.BrokerTime()))
			}
		}
		if time.Sleep(time.Minute); !r.BrokerTime().IsZero() {
			t.Error("silent brokers confirm a time")
		}
	})
}

func TestWrongClockOfTheInstanceIsReported(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 1, Replicas: 3}, func(r *rig) {
		for _, n := range r.nodes {
			n.ahead = -time.Minute
		}
		r.run(1)
		if reason := r.Nodes(r.ctx)[0].Reason; !strings.Contains(reason, "control plane's clock") {
			t.Errorf("reason: %q", reason)
		}
	})
}
