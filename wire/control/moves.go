// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// Values of [Move.Reason] and [MoveDocument.Reason].
const (
	MoveHeal      = "heal"      // a copy is lost, or its broker has been down for too long
	MoveDrain     = "drain"     // a broker is being emptied
	MoveReplicas  = "replicas"  // the shard has more or fewer copies than its log asks for
	MoveRebalance = "rebalance" // copies or leaders are spread unevenly
	MoveOperator  = "operator"  // requested through the API
	MoveCancel    = "cancel"    // an earlier move is being undone
)

// Values of [MoveDocument.State].
const (
	MoveRunning = "running"
	MovePending = "pending" // needed, but not started yet
	MoveDone    = "done"    // the shard is already placed as requested
)

// MoveDocument is a change of a shard's replicas or leader, as the API shows it.
type MoveDocument struct {
	Log     string   `json:"log" doc:"Full name of the log"`
	Shard   uint32   `json:"shard"`
	Reason  string   `json:"reason" enum:"heal,drain,replicas,rebalance,operator,cancel"`
	State   string   `json:"state" enum:"running,pending,done"`
	From    []string `json:"from" doc:"Replicas before the move"`
	To      []string `json:"to,omitempty" doc:"Replicas after the move; absent while it is pending"`
	Leader  string   `json:"leader,omitempty" doc:"Broker that should lead after the move"`
	Copied  uint64   `json:"copied,omitempty" doc:"Batches that the new replica holds"`
	Total   uint64   `json:"total,omitempty" doc:"Batches that the leader holds"`
	Waiting string   `json:"waiting,omitempty" doc:"What the move is waiting for"`
}

// MoveRequest asks to move one copy of a shard, its leadership, or both.
type MoveRequest struct {
	From   string `json:"from,omitempty" doc:"Broker that gives up its copy; optional if the shard has one copy"`
	To     string `json:"to,omitempty" doc:"Broker that receives the copy"`
	Leader string `json:"leader,omitempty" doc:"Broker that should lead; it must hold a copy after the move"`
}

// Drain is the progress of emptying a broker.
type Drain struct {
	Node      string         `json:"node"`
	Draining  bool           `json:"draining"`
	Remaining int            `json:"remaining" doc:"Shards that still depend on the broker"`
	Moves     []MoveDocument `json:"moves,omitempty" doc:"Moves of the first 100 of those shards, running ones first"`
}

// PromoteRequest asks to restart a shard that has lost its majority from one broker's copy.
type PromoteRequest struct {
	Node  string `json:"node,omitempty" doc:"Broker to promote. Default: the live replica with the most recent log"`
	Force bool   `json:"force,omitempty" doc:"Accept the loss. Without it, the promotion is only described"`
}

// Promotion describes a forced promotion.
type Promotion struct {
	Log       string   `json:"log" doc:"Full name of the log"`
	Shard     uint32   `json:"shard"`
	Node      string   `json:"node" doc:"Broker whose copy becomes the shard"`
	Abandoned []string `json:"abandoned,omitempty" doc:"Brokers whose copies no longer count"`
	Loses     string   `json:"loses" doc:"Which acknowledged records are lost"`
	Applied   bool     `json:"applied" doc:"False if the promotion was only described"`
}

func nodePath(node string) string { return "/v1/nodes/" + url.PathEscape(node) }

func (c *Client) shardPath(tenant, namespace, name string, shard uint32) string {
	return fmt.Sprintf("%s/shards/%d", c.Logs("log").one(tenant, namespace, name), shard)
}

// Moves returns the running moves, followed by the pending ones.
func (c *Client) Moves(ctx context.Context) ([]MoveDocument, error) {
	return list[MoveDocument](ctx, c, "/v1/moves")
}

// MoveShard starts a move.
func (c *Client) MoveShard(ctx context.Context, tenant, namespace, name string, shard uint32, r MoveRequest) (MoveDocument, error) {
	var d MoveDocument
	return d, c.do(ctx, http.MethodPost, c.shardPath(tenant, namespace, name, shard)+"/move", "", r, &d)
}

// CancelMove starts returning a shard to the replicas that it had before its move.
func (c *Client) CancelMove(ctx context.Context, tenant, namespace, name string, shard uint32) error {
	return c.do(ctx, http.MethodDelete, c.shardPath(tenant, namespace, name, shard)+"/move", "", nil, nil)
}

// PromoteShard describes a forced promotion, and applies it if r.Force is set.
func (c *Client) PromoteShard(ctx context.Context, tenant, namespace, name string, shard uint32, r PromoteRequest) (Promotion, error) {
	var p Promotion
	return p, c.do(ctx, http.MethodPost, c.shardPath(tenant, namespace, name, shard)+"/promote", "", r, &p)
}

// DrainNode starts moving every copy off a broker.
func (c *Client) DrainNode(ctx context.Context, node string) (Drain, error) {
	var d Drain
	return d, c.do(ctx, http.MethodPost, nodePath(node)+"/drain", "", nil, &d)
}

// DrainProgress returns what remains on a broker.
func (c *Client) DrainProgress(ctx context.Context, node string) (Drain, error) {
	var d Drain
	return d, c.do(ctx, http.MethodGet, nodePath(node)+"/drain", "", nil, &d)
}

// CancelDrain lets a broker hold copies again.
func (c *Client) CancelDrain(ctx context.Context, node string) error {
	return c.do(ctx, http.MethodDelete, nodePath(node)+"/drain", "", nil, nil)
}

// RemoveNode removes a broker that is drained or down from the cluster.
func (c *Client) RemoveNode(ctx context.Context, node string) error {
	return c.do(ctx, http.MethodDelete, nodePath(node), "", nil, nil)
}

// Rebalance starts spreading copies and leaders evenly.
func (c *Client) Rebalance(ctx context.Context) error {
	return c.do(ctx, http.MethodPost, "/v1/rebalance", "", nil, nil)
}
