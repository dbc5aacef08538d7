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

// Move describes a change of a shard's replicas or leader.
type Move = control.MoveDocument

// MoveRequest asks to move one copy of a shard, its leadership, or both.
// Its fields:
//
//	go doc margay.dev/wire/control.MoveRequest
type MoveRequest = control.MoveRequest

// Drain is the progress of emptying a broker.
type Drain = control.Drain

// PromoteRequest asks to restart a shard from one broker's copy.
// Its fields:
//
//	go doc margay.dev/wire/control.PromoteRequest
type PromoteRequest = control.PromoteRequest

// Promotion describes a forced promotion and what it loses.
type Promotion = control.Promotion

// Moves returns the running moves, followed by the pending ones. Like every operation on moves and
// brokers, it requires permission to manage all tenants.
func (c *Client) Moves(ctx context.Context) ([]Move, error) { return c.http.Moves(ctx) }

// MoveShard starts a move, which [Client.Moves] lists until it ends. It fails with code.Conflict if
// the shard is already moving or has no live majority, or if the destination is down, draining or
// at its limit of moves.
func (c *Client) MoveShard(ctx context.Context, name string, shard uint32, r MoveRequest) (Move, error) {
	tenant, namespace, base, err := c.place(name)
	if err != nil {
		return Move{}, err
	}
	return c.http.MoveShard(ctx, tenant, namespace, base, shard, r)
}

// CancelMove starts returning a shard to the replicas that it had before its move. It fails with
// code.NotFound if the shard is not moving, and with code.Conflict if the move would only start
// again, as during a drain.
func (c *Client) CancelMove(ctx context.Context, name string, shard uint32) error {
	tenant, namespace, base, err := c.place(name)
	if err != nil {
		return err
	}
	return c.http.CancelMove(ctx, tenant, namespace, base, shard)
}

// PromoteShard uses one broker's copy to restart a shard that has lost a majority of its replicas.
// Acknowledged records that this copy lacks are lost. Unless r.Force is set, PromoteShard only
// describes the promotion. It fails with code.Conflict while a majority of the replicas is live.
func (c *Client) PromoteShard(ctx context.Context, name string, shard uint32, r PromoteRequest) (Promotion, error) {
	tenant, namespace, base, err := c.place(name)
	if err != nil {
		return Promotion{}, err
	}
	return c.http.PromoteShard(ctx, tenant, namespace, base, shard, r)
}

// DrainNode starts moving every copy off a broker, and keeps new ones away from it. It fails with
// code.Conflict, naming the shards, if too few brokers would remain for their replicas.
func (c *Client) DrainNode(ctx context.Context, node string) (Drain, error) {
	return c.http.DrainNode(ctx, node)
}

// DrainProgress returns what remains on a broker. A drain is complete when Remaining is zero.
func (c *Client) DrainProgress(ctx context.Context, node string) (Drain, error) {
	return c.http.DrainProgress(ctx, node)
}

// CancelDrain lets a broker hold copies again, and undoes the drain's running moves.
func (c *Client) CancelDrain(ctx context.Context, node string) error {
	return c.http.CancelDrain(ctx, node)
}

// RemoveNode removes a broker that is drained or down. Its process stops, and its data directory
// cannot rejoin. RemoveNode fails with code.Conflict, naming the shards, if one would lose its
// majority or its last copy.
func (c *Client) RemoveNode(ctx context.Context, node string) error {
	return c.http.RemoveNode(ctx, node)
}

// Rebalance starts spreading copies and leaders evenly, even if automatic rebalancing is off.
func (c *Client) Rebalance(ctx context.Context) error { return c.http.Rebalance(ctx) }
