// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

// formatRaiser is a [Cluster] whose format version an operator can raise.
type formatRaiser interface {
	RaiseFormat(ctx context.Context, version control.Format) (control.StatusFormat, error)
}

func (a *API) registerFormat(c Cluster, op func(id, method, path, summary string) huma.Operation) {
	raiser, ok := c.(formatRaiser)
	if !ok {
		return
	}
	raise := op("raise-format", http.MethodPost, control.FormatRaisePath, "Raise the format version, which closes the way back to releases without it")
	registerResult(a, raise, func(ctx context.Context, in *payload[control.FormatRaiseRequest]) (control.StatusFormat, error) {
		return raiser.RaiseFormat(ctx, in.Body.Version)
	})
}
