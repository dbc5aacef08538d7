// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"

	"margay.dev/kafka/internal/epoch"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/control"
)

// Standalone reports whether this broker is a single node, whose restarts skip generations.
func (c *Catalog) Standalone() bool { return c.source.Standalone() }

// Scale returns the mapping from a topic's generations to leader epochs.
func (c *Catalog) Scale(t Topic) epoch.Scale {
	return epoch.NewScale(t.CreatedAt, c.Standalone())
}

// LeaderEpoch returns the current epoch of a partition that exists, as far as this broker knows.
func (c *Catalog) LeaderEpoch(t Topic, partition int32) int32 {
	return c.Scale(t).Of(t.Routes[partition].Generation)
}

// CommittedEpoch returns the leader epoch to report with a committed offset. It drops one above the
// partition's, because clients would ignore every leader below it.
func (c *Catalog) CommittedEpoch(t Topic, partition, stored int32) int32 {
	if partition < 0 || int(partition) >= len(t.Routes) || stored > c.LeaderEpoch(t, partition) {
		return epoch.None
	}
	return stored
}

// History returns the epochs of a shard that this broker leads. It checks no grant.
func (c *Catalog) History(ctx context.Context, t Topic, shard uint32) (epoch.History, error) {
	ctx, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
	defer cancel()
	starts, err := c.source.Generations(ctx, control.ShardRef{Log: t.ID, Shard: shard})
	return epoch.History{Scale: c.Scale(t), Starts: starts}, err
}
