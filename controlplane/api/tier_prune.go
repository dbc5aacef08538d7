// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

// tierPruner is a [Cluster] whose brokers can remove unused objects from their store.
type tierPruner interface {
	PruneTier(ctx context.Context, req control.TierPruneRequest) (control.TierPrune, error)
}

func (a *API) registerTierPrune(c Cluster, op func(id, method, path, summary string) huma.Operation) {
	pruner, ok := c.(tierPruner)
	if !ok {
		return
	}
	prune := op("prune-tier", http.MethodPost, control.TierPrunePath, "List or remove the objects in the store that no stream uses")
	registerResult(a, prune, func(ctx context.Context, in *payload[control.TierPruneRequest]) (control.TierPrune, error) {
		return pruner.PruneTier(ctx, in.Body)
	})
}
