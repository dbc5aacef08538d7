// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/wire/control"
)

func (a *API) registerTierPrune(c *coordinator.Coordinator, op func(id, method, path, summary string) huma.Operation) {
	prune := op("prune-tier", http.MethodPost, control.TierPrunePath, "List or remove the objects in the store that no stream uses")
	registerResult(a, prune, func(ctx context.Context, in *payload[control.TierPruneRequest]) (control.TierPrune, error) {
		req := of(ctx)
		req.preview = !in.Body.Remove
		req.note("accept_loss", strconv.FormatBool(in.Body.AcceptLoss))
		req.note("logs", strings.Join(in.Body.Logs, ","))
		return c.PruneTier(ctx, in.Body)
	})
}

type storedStreamsInput struct {
	Attempt string `query:"attempt" maxLength:"64" doc:"That of a pending response"`
}

func (a *API) registerRecovery(r *coordinator.Coordinator, op func(id, method, path, summary string) huma.Operation) {
	registerResult(a, op("list-stored-streams", http.MethodGet, control.TierStreamsPath, "List the streams in the store"),
		func(ctx context.Context, in *storedStreamsInput) (control.StoredStreams, error) {
			return r.StoredStreams(ctx, in.Attempt)
		})
	registerResult(a, op("recover-stream", http.MethodPost, control.TierRecoverPath, "Bring a stream back from the store"),
		func(ctx context.Context, in *payload[control.RecoverRequest]) (control.Recovery, error) {
			req := of(ctx)
			req.preview = in.Body.DryRun
			req.note("id", in.Body.ID)
			req.note("name", in.Body.Name)
			req.note("accept_loss", strconv.FormatBool(in.Body.AcceptLoss))
			return r.RecoverStream(ctx, in.Body)
		})
}
