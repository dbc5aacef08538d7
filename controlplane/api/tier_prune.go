// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

func (a *API) registerTierPrune(c Cluster, op func(id, method, path, summary string) huma.Operation) {
	prune := op("prune-tier", http.MethodPost, control.TierPrunePath, "List or remove the objects in the store that no stream uses")
	registerResult(a, prune, func(ctx context.Context, in *payload[control.TierPruneRequest]) (control.TierPrune, error) {
		req := of(ctx)
		req.preview = !in.Body.Remove
		req.note("accept_loss", strconv.FormatBool(in.Body.AcceptLoss))
		req.note("logs", strings.Join(in.Body.Logs, ","))
		return c.PruneTier(ctx, in.Body)
	})
}
