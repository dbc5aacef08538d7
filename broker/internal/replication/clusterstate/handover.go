// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"context"
	"time"

	"margay.dev/wire/wait"
)

const (
	// successorWait is how long a stopping broker waits for successors to be named.
	successorWait = time.Second
	handoverPoll  = 10 * time.Millisecond
)

// HandOver moves the lead of every shard away from this broker. It returns when that is done, when
// the remaining shards have no replica that could take over, or when ctx ends.
func (c *Cluster) HandOver(ctx context.Context) {
	c.BeginHandOver()
	for idle := time.Duration(0); idle < successorWait; idle += handoverPoll {
		left, moving := c.stillLed()
		if !left || !wait.Sleep(ctx, handoverPoll) {
			return
		}
		if moving {
			idle = 0
		}
	}
}

// BeginHandOver is [Cluster.HandOver] without the wait.
func (c *Cluster) BeginHandOver() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopping = true
	c.reviewFitness()
	wait.Signal(c.changed)
}

// stillLed reports whether any shard is led by this broker or needs its vote, and whether any of
// those has a successor.
func (c *Cluster) stillLed() (left, moving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range c.entries {
		w := &entry.watch
		next := c.peers.Peer(w.successor)
		if !w.alone && (w.leader == c.Node || (w.leader == "" && next != nil)) {
			left, moving = true, moving || (next != nil && next.Outbound() != nil)
		}
	}
	return left, moving
}
