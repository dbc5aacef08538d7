// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/sso"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Providers returns the collection of OpenID Connect providers.
func (s *Service) Providers() Collection[control.ProviderSpec, control.Provider] {
	return Collection[control.ProviderSpec, control.Provider]{
		service: s, kind: "provider", normalize: normalizeProvider, covers: providerCovers,
		table: func(st *store.State) store.Table[control.ProviderSpec] { return st.Providers },
		name:  func(p control.ProviderSpec) string { return p.Name },
		show: func(p control.ProviderSpec, rev control.Revision) control.Provider {
			return control.Provider{ProviderSpec: p, Revision: rev}
		},
	}
}

func normalizeProvider(_ string, p control.ProviderSpec, hasRole func(string) bool) (control.ProviderSpec, error) {
	p.IDClaim = cmp.Or(p.IDClaim, "sub")
	for _, m := range p.Mappings {
		if m.Claim == "" || m.Value == "" {
			return p, errors.New("a mapping needs a claim and a value")
		}
		if !hasRole(m.Role) {
			return p, fmt.Errorf("role %.100q does not exist", m.Role)
		}
	}
	return p, sso.Check(&p)
}

func providerCovers(next, old control.ProviderSpec) bool {
	return next.Issuer == old.Issuer && next.Audience == old.Audience && next.CA == old.CA && next.IDClaim == old.IDClaim &&
		(old.AudienceClaim == "" || next.AudienceClaim == old.AudienceClaim) &&
		subset(old.Mappings, next.Mappings) && subset(next.Blocked, old.Blocked)
}

// Identify verifies an ID token and returns its user's identity and roles. The error may describe
// the tenant's configuration, so it is for the log and not for the caller. With
// [sso.ErrGroupsOmitted], the identity is valid. If provider is empty, the token's issuer selects it and the tenant.
func (s *Service) Identify(ctx context.Context, tenant, provider, idToken string) (c token.Claims, roles []string, err error) {
	var p store.Record[control.ProviderSpec]
	s.Store.Cached(func(st *store.State) {
		if provider == "" {
			if tenant, provider, err = identity.SelectProvider(st.ActiveProviders, idToken); err != nil {
				return
			}
		}
		if p = st.Providers.Of(tenant)[provider]; p.Source == "" || st.Revoked(p.Source) {
			err = fmt.Errorf("tenant %.100q has no active provider %.100q", tenant, provider)
		}
	})
	if err != nil {
		return c, nil, err
	}
	return s.idTokens.Identify(ctx, tenant, brokerapi.Provider{Spec: p.Spec, Source: p.Source}, idToken, s.Wall)
}
