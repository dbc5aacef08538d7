// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"

	"margay.dev/wire/code"
)

// confirm calls accept, which judges a credential by the cached catalog. Another instance may have
// just created the key, provider or role, so a refusal stands only if the catalog is current. If that
// cannot be established, confirm returns [code.Unavailable], and the client asks another instance.
//
// Queries are limited per address like failed logins, so that callers without a credential cannot
// put load on the database.
func (a *API) confirm(ctx context.Context, accept func() bool) error {
	if a.cfg.Tenancy == nil {
		accept()
		return nil
	}
	catalog, address := a.cfg.Tenancy.Store, of(ctx).address
	head := catalog.Head()
	if accept() || a.refusals.wait(address, a.cfg.Wall()) > 0 {
		return nil
	}
	if catalog.Refresh(ctx) != nil { // the instance's health check logs the cause
		return code.New(code.Unavailable, "this instance does not know the credential, and cannot reach the catalog to check it")
	}
	if catalog.Head() == head || a.cfg.Issuer.Reload(ctx) != nil || !accept() {
		a.refusals.failed(address, a.cfg.Wall())
	}
	return nil
}
