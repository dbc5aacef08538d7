// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"margay.dev/controlplane/internal/rotation"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func (a *API) registerCA() {
	if a.cfg.Invitations == nil {
		return
	}
	type operation = func(*rotation.Service, context.Context) (control.CAStatus, error)
	add := func(r route, do operation) {
		r.tag = "cluster"
		serve(a, r, func(ctx context.Context, _ *struct{}) (*payload[control.CAStatus], error) {
			if r.method != http.MethodGet && !claimsOf(ctx).Allows(token.Any, control.BackupResource) {
				return nil, code.New(code.PermissionDenied, "a rotation of the CA requires all permissions on the cluster")
			}
			if a.cfg.Rotation == nil {
				return nil, code.New(code.Conflict, "only joined nodes rotate their CA: make this node a cluster with `margay node invite`, "+
					"or restore its backup with `margay restore --new-trust`")
			}
			return respond(do(a.cfg.Rotation, ctx))
		})
	}
	add(route{
		id: "get-ca", method: http.MethodGet, path: control.CAPath,
		summary: "Get the CA of joined nodes, and the progress of its rotation",
	}, (*rotation.Service).Status)
	add(route{
		id: "rotate-ca", method: http.MethodPost, path: control.CAPath + "/rotate",
		summary: "Trust a new CA in addition to the current one, replace the signing keys, and revoke all invitations",
	}, (*rotation.Service).Start)
	add(route{
		id: "finish-ca-rotation", method: http.MethodPost, path: control.CAPath + "/finish",
		summary: "Reissue the nodes' certificates from the new CA, and drop the old one",
	}, (*rotation.Service).Finish)
}
