// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// guardedKeys adds [maySetSubject] to the creation of keys.
type guardedKeys struct{ tenancy.Keys }

func (k guardedKeys) Create(ctx context.Context, tenant string, spec control.APIKeySpec) (control.APIKey, error) {
	if err := maySetSubject(ctx, &spec.Subject); err != nil {
		return control.APIKey{}, err
	}
	return k.Keys.Create(ctx, tenant, spec)
}

// maySetSubject admits only operators. All tenants share the clients' CA, so an administrator could otherwise
// claim the subject of another tenant's producer, and receive its records.
func maySetSubject(ctx context.Context, subject *string) error {
	if subject != nil && *subject != "" && !claimsOf(ctx).Operator() {
		return code.New(code.PermissionDenied, "only operators may give a key a certificate's subject")
	}
	return nil
}

func (a *API) registerKeyUpdate() {
	serve(a, route{
		id: "update-key", method: http.MethodPatch, path: tenantPath + "/keys/{key}", tag: "keys", needs: onTenant(),
		summary: "Change how Kafka clients log in as a key. Removing or replacing a login ends its connections.",
	}, func(ctx context.Context, in *replaceInput[control.KeyUpdate]) (*logOutput[control.APIKey], error) {
		if err := maySetSubject(ctx, in.Body.Subject); err != nil {
			return nil, err
		}
		req := of(ctx)
		for _, name := range req.resets {
			switch name {
			case "scram":
				in.Body.SCRAM = new(false)
			case "subject":
				in.Body.Subject = new("")
			default:
				return nil, code.New(code.BadRequest, "%.100q cannot be null", name)
			}
		}
		doc, err := a.cfg.Tenancy.Keys().Update(ctx, req.param("tenant"), req.param("key"), req.evaluate, in.Body)
		return &logOutput[control.APIKey]{ETag: doc.ETag(), Body: doc}, err
	})
}
