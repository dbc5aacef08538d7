// SPDX-License-Identifier: Apache-2.0

package window

import (
	"testing"
	"time"
)

func TestPaceWidensOnlyWhileEveryResponseIsSlow(t *testing.T) {
	var p Pace
	now, ticket := time.Unix(0, 0), uint64(0)
	respond := func(times int, latencies ...time.Duration) int {
		for i := range times {
			ticket++
			p.Sent(ticket, now)
			now = now.Add(latencies[i%len(latencies)])
			p.Stored(ticket, now)
		}
		return p.Limit()
	}
	if got := respond(1, time.Second); got != Narrow {
		t.Errorf("after a shard has opened slowly: %d", got)
	}
	if got := respond(100, time.Millisecond, 50*time.Millisecond); got != Narrow {
		t.Errorf("with a busy broker nearby: %d", got)
	}
	ticket++
	p.Sent(ticket, now) // it gets no response
	if got := respond(6, 160*time.Millisecond); got != Wide || p.Due().Sub(p.lastSent) != 10*time.Millisecond {
		t.Errorf("on a long path: %d, every %v", got, p.Due().Sub(p.lastSent))
	}
	if got := respond(1, time.Millisecond); got != Narrow {
		t.Errorf("after a fast response: %d", got)
	}
}
