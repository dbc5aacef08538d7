// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

func (a *API) registerFormat(c Cluster, op func(id, method, path, summary string) huma.Operation) {
	raise := op("raise-format", http.MethodPost, control.FormatRaisePath, "Raise the format version, which closes the way back to releases without it")
	registerResult(a, raise, func(ctx context.Context, in *payload[control.FormatRaiseRequest]) (control.StatusFormat, error) {
		of(ctx).note("version", fmt.Sprint(in.Body.Version))
		return c.RaiseFormat(ctx, in.Body.Version)
	})
}
