// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

type exportOutput struct{ Body control.CatalogExport }

func (a *API) registerExport() {
	if a.cfg.Export == nil {
		return
	}
	huma.Register(a.huma, a.operation(huma.Operation{
		OperationID: "export-catalog", Method: http.MethodGet, Path: control.CatalogPath,
		Summary: "Export the catalog for a backup", Tags: []string{"cluster"}, Metadata: orBackup(nil),
	}), func(ctx context.Context, _ *struct{}) (*exportOutput, error) {
		claims := claimsOf(ctx)
		if !claims.Allows(token.Backup, control.BackupResource) {
			return nil, a.fail(ctx,
				code.New(code.PermissionDenied, "a backup requires the grant backup, or all permissions on the cluster"))
		}
		e, err := a.cfg.Export(ctx)
		if err != nil {
			return nil, a.fail(ctx, err)
		}
		if a.cfg.Tenancy != nil { // the only successful read that is audited
			a.cfg.Tenancy.Record(of(ctx).intent.Entry)
		}
		a.cfg.Logger.Info("catalog exported", "subject", claims.Subject, "peer", of(ctx).address)
		return &exportOutput{e}, nil
	})
}
