// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/wire/control"
)

// ShardInput is the path of a shard. It is exported so that it can be embedded in other inputs.
type ShardInput struct {
	LogInput
	Shard int64 `path:"shard" minimum:"0" maximum:"4294967295" doc:"Number of the shard" example:"0"`
}

type shardRequest[T any] struct {
	ShardInput
	Body T
}

type nodeInput struct {
	Node string `path:"node" doc:"Name of the broker" example:"b1"`
}

func registerResult[In, Out any](a *API, op huma.Operation, f func(context.Context, *In) (Out, error)) {
	register(a, op, func(ctx context.Context, in *In) (*payload[Out], error) { return respond(f(ctx, in)) })
}

func registerAction[In any](a *API, op huma.Operation, f func(context.Context, *In) error) {
	register(a, op, func(ctx context.Context, in *In) (*struct{}, error) { return nil, f(ctx, in) })
}

func (a *API) registerMoves(m *coordinator.Coordinator, op func(id, method, path, summary string) huma.Operation) {
	const shard, node = namespacePath + "/logs/{name}/shards/{shard}", "/v1/nodes/{node}"
	register(a, op("list-moves", http.MethodGet, "/v1/moves", "List the running and pending moves"),
		func(ctx context.Context, _ *struct{}) (*itemsOutput[control.MoveDocument], error) {
			return items(m.Moves(ctx)), nil
		})
	registerResult(a, op("move-shard", http.MethodPost, shard+"/move", "Move a copy of a shard, or its leadership"),
		func(ctx context.Context, in *shardRequest[control.MoveRequest]) (control.MoveDocument, error) {
			req := of(ctx)
			req.note("from", in.Body.From)
			req.note("to", in.Body.To)
			req.note("leader", in.Body.Leader)
			return m.MoveShard(ctx, in.key(), uint32(in.Shard), in.Body)
		})
	registerAction(a, op("cancel-move", http.MethodDelete, shard+"/move", "Undo a shard's running move"),
		func(ctx context.Context, in *ShardInput) error { return m.CancelMove(ctx, in.key(), uint32(in.Shard)) })
	registerResult(a, op("promote-shard", http.MethodPost, shard+"/promote", "Restart a shard that has lost its majority"),
		func(ctx context.Context, in *shardRequest[control.PromoteRequest]) (control.Promotion, error) {
			of(ctx).preview = !in.Body.Force
			of(ctx).note("node", in.Body.Node)
			return m.PromoteShard(ctx, in.key(), uint32(in.Shard), in.Body)
		})
	registerResult(a, op("drain-node", http.MethodPost, node+"/drain", "Move every copy off a broker"),
		func(ctx context.Context, in *nodeInput) (control.Drain, error) {
			if err := m.DrainNode(ctx, in.Node); err != nil {
				return control.Drain{}, err
			}
			return m.DrainProgress(ctx, in.Node)
		})
	registerResult(a, op("get-drain", http.MethodGet, node+"/drain", "Get the progress of a drain"),
		func(ctx context.Context, in *nodeInput) (control.Drain, error) { return m.DrainProgress(ctx, in.Node) })
	registerAction(a, op("cancel-drain", http.MethodDelete, node+"/drain", "Let a broker hold copies again"),
		func(ctx context.Context, in *nodeInput) error { return m.CancelDrain(ctx, in.Node) })
	registerAction(a, op("remove-node", http.MethodDelete, node, "Remove a broker that is drained or down"),
		func(ctx context.Context, in *nodeInput) error {
			_, err := a.removeNode(ctx, m, in.Node)
			return err
		})
	registerResult(a, op("retire-node", http.MethodPost, node+"/retire", "Remove a broker, and report whether its API key was revoked"),
		func(ctx context.Context, in *nodeInput) (control.NodeRemoval, error) {
			return a.removeNode(ctx, m, in.Node)
		})
	registerAction(a, op("rebalance", http.MethodPost, "/v1/rebalance", "Spread copies and leaders evenly"),
		func(ctx context.Context, _ *struct{}) error { return m.Rebalance(ctx) })
}
