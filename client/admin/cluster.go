// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"

	"margay.dev/wire/control"
)

// Node describes a broker.
type Node = control.NodeDocument

// Shard describes a shard's leader, replicas and state.
type Shard = control.ShardDocument

// Event is an entry in the cluster's timeline, such as an election.
type Event = control.Event

// Status is the health of a node or cluster.
type Status = control.Status

// Shards returns the shards of a stream, cache or queue, in order.
func (c *Client) Shards(ctx context.Context, name string) ([]Shard, error) {
	tenant, namespace, base, err := c.place(name)
	if err != nil {
		return nil, err
	}
	return c.http.Shards(ctx, tenant, namespace, base)
}

// Nodes returns the brokers in order of name. Like [Client.Events] and [Client.Status], it requires
// permission to manage all tenants.
func (c *Client) Nodes(ctx context.Context) ([]Node, error) { return c.http.Nodes(ctx) }

// Events returns the events whose ID is above after, oldest first. The latest 1,000 are retained.
func (c *Client) Events(ctx context.Context, after uint64) ([]Event, error) {
	return c.http.Events(ctx, after)
}

// Status returns the health of the node or cluster. An unhealthy verdict is not an error.
func (c *Client) Status(ctx context.Context) (Status, error) { return c.http.Status(ctx) }
