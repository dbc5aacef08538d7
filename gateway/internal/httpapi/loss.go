// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"slices"

	"margay.dev/client"
	"margay.dev/wire/token"
)

const lossOperation = "accept-loss"

type lossInput struct {
	LogPath
	Objects []string `query:"object,explode" doc:"Only the lost objects with these names"`
	Confirm bool     `query:"confirm" doc:"Accept the loss. Without it, nothing changes"`
}

type lossResult struct {
	Accepted bool         `json:"accepted" doc:"False for a preview"`
	Objects  []lostObject `json:"objects" nullable:"false"`
}

type lostObject struct {
	Shard   uint32 `json:"shard"`
	Name    string `json:"name" doc:"Relative to the store's URL"`
	From    uint64 `json:"from" doc:"The first lost offset"`
	To      uint64 `json:"to" doc:"The offset after the last"`
	Damaged bool   `json:"damaged" doc:"False if it is missing"`
}

func (g *Gateway) registerLoss() {
	register(g, operation{
		id: lossOperation, route: "POST /streams/{name}/accept-loss", tag: "records", needs: token.Manage, manages: true,
		summary:     "List the objects that a tiered stream's store has lost, or accept their loss",
		description: "Readers then get a gap for their records, and groups count them as lost. It fails if the store is not usable.",
		returns:     bodies{jsonType: lossResult{}},
	}, acceptLoss)
}

func acceptLoss(ctx context.Context, c *call, in *lossInput) error {
	lost, err := c.session.client.LostObjects(ctx, c.log)
	if err != nil {
		return err
	}
	if len(in.Objects) > 0 {
		lost = slices.DeleteFunc(lost, func(o client.LostObject) bool { return !slices.Contains(in.Objects, o.Name) })
	}
	if in.Confirm {
		if err := c.session.client.AcceptLoss(ctx, c.log, lost); err != nil {
			return err
		}
	}
	result := lossResult{Accepted: in.Confirm, Objects: make([]lostObject, len(lost))}
	for i, o := range lost {
		result.Objects[i] = lostObject(o)
	}
	return c.ok(result)
}
