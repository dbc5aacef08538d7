// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"time"
)

const (
	handoverPerShard = 10 * time.Millisecond
	maxHandover      = 30 * time.Second
)

// beginStop does what must precede the broker's own shutdown. ctx ends if the broker has stopped.
func (n *node) beginStop(ctx context.Context) {
	shards := n.broker.CopyCount()
	if n.cfg.Stopping != nil {
		n.cfg.Stopping(shards)
	}
	n.front.Close()
	ctx, cancel := context.WithTimeout(ctx, n.cfg.handoverTimeout(shards))
	defer cancel()
	n.broker.HandOver(ctx)
}

// handoverTimeout bounds how long a stopping broker keeps serving while others take over its shards.
// A successor that hangs would use up any amount of time.
func (c *Config) handoverTimeout(shards int) time.Duration {
	grace := cmp.Or(c.Grace, time.Second)
	limit := maxHandover
	if c.StopTimeout > 0 { // the other half is for closing the shards
		limit = min(limit, (c.StopTimeout-grace)/2)
	}
	return min(min(grace+time.Second, 5*time.Second)+time.Duration(shards)*handoverPerShard, limit)
}
