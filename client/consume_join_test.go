// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
)

func TestConsumerDoesNotSpinWhileMergedLanesLeave(t *testing.T) {
	now := time.Now()
	g := &Consumer{lanes: map[*consumeLane]struct{}{}, mergeAt: now}
	g.buffer = prefetch.New(prefetch.Config{}, consumerShell{g})
	for range 2 {
		l := &consumeLane{g: g, leaderLane: &leaderLane{target: new(routing.Target)}}
		var err *Error
		if l.state, err = g.buffer.Joined(nil, &wire.Consumed{AckWaitUs: 1}, l, now); err != nil {
			t.Fatal(err)
		}
		g.lanes[l] = struct{}{}
	}
	g.mergeLanes(now)
	for l := range g.lanes {
		if !l.state.Leaving() {
			t.Error("a redundant lane was kept")
		}
	}
	if at := g.nextJoin(); !at.IsZero() && !at.After(now) {
		t.Error("the timer is set to a time that has passed")
	}
}
