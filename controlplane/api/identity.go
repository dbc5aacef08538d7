// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

// registerIdentity serves an open route, so that a caller can ask before it sends a key to an address.
func (a *API) registerIdentity() {
	huma.Register(a.huma, a.operation(huma.Operation{
		OperationID: "get-identity", Method: http.MethodGet, Path: control.IdentityPath, Security: open(), Tags: []string{"cluster"},
		Summary: "Get what tells this cluster from others, and from its restored or promoted copies",
	}), func(context.Context, *struct{}) (*payload[control.ClusterIdentity], error) {
		return respond(a.cfg.Identity(), nil)
	})
}
