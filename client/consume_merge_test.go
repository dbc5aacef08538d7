// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
	"time"

	"margay.dev/client/internal/routing"
)

func TestConsumerDoesNotSpinWhileMergedLanesLeave(t *testing.T) {
	now := time.Now()
	g := &Consumer{lanes: map[*consumeLane]struct{}{}, mergeAt: now}
	for range 2 {
		l := &consumeLane{g: g, leaderLane: &leaderLane{target: new(routing.Target)}}
		g.lanes[l] = struct{}{}
	}
	g.mergeLanes(now)
	for l := range g.lanes {
		if !l.leaving {
			t.Error("a redundant lane was kept")
		}
	}
	if at := g.nextJoin(); !at.IsZero() && !at.After(now) {
		t.Error("the timer is set to a time that has passed")
	}
}
