// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestAudienceClaimAdmitsOnlyTokensWithoutAnAudience(t *testing.T) {
	s, ctx := newSSOSite(t), t.Context()
	s.spec.AudienceClaim = "client_id"
	s.mapOnly("sub=ada")
	issued := value(s.ExchangeIDToken(ctx, "", "", s.sign("", cognitoToken))).Token
	s.expect(nil, s.exchange(s.sign("", `"token_use": "id", "aud": "margay"`)))
	s.expect(code.Unauthenticated, s.exchange(s.sign("", cognitoToken+`, "client_id": "wiki"`)))
	s.expect(code.Unauthenticated, s.exchange(s.sign("", cognitoToken+`, "aud": "wiki"`)))
	s.expect(code.Unauthenticated, s.exchange(s.sign("", `"token_use": "access"`)))

	s.spec.AudienceClaim = ""
	s.mapOnly("sub=ada")
	s.expect(token.ErrRevoked, errOf(s.verify(issued)))
	s.expect(code.Unauthenticated, s.exchange(s.sign("", cognitoToken)))

	s.spec.AudienceClaim, s.spec.Audience = "scope", "orders/write"
	s.mapOnly("sub=ada")
	s.expect(nil, s.exchange(s.sign("", cognitoToken)))
}

func TestAudienceClaimIsExported(t *testing.T) {
	spec := control.ProviderSpec{Name: "sso", Issuer: "https://login.invalid", Audience: "margay", AudienceClaim: "client_id"}
	s := newSite(t)
	value(s.Apply(t.Context(), control.Manifest{Tenants: []control.TenantManifest{{Name: "acme", Providers: []control.ProviderSpec{spec}}}}, ""))
	if got := value(s.Export(t.Context(), "acme")).Tenants[0].Providers; got[0].AudienceClaim != spec.AudienceClaim {
		t.Errorf("the export has %+v", got)
	}
}
