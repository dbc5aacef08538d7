// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"margay.dev/controlplane/internal/sso"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// IDTokens verifies OpenID Connect ID tokens, and caches the keys of their issuers. The zero value is ready,
// and safe for concurrent use.
type IDTokens struct{ verifiers sso.Verifiers }

// Identify returns the identity and the roles of an ID token's user. It may contact the issuer. If the error
// is that the issuer has omitted the groups, the identity is valid.
func (t *IDTokens) Identify(ctx context.Context, tenant string, p brokerapi.Provider, idToken string, wall func() time.Time) (token.Claims, []string, error) {
	user, err := t.verifiers.Verify(ctx, &p.Spec, idToken, wall)
	if err != nil && !errors.Is(err, sso.ErrGroupsOmitted) {
		return token.Claims{}, nil, err
	}
	return token.Claims{
		Subject: "oidc/" + control.FullName(tenant, p.Spec.Name, user.Name), Name: user.Name, Tenant: tenant,
		Sources: []string{p.Source}, ExpiresAt: user.Expires,
	}, user.Roles, err
}

// SelectProvider returns the provider for a token whose client has named none: the only one with its issuer, or
// else with its issuer and audience. providers yields the active ones, by "tenant/name". The token is not verified.
func SelectProvider(providers iter.Seq2[string, control.ProviderSpec], idToken string) (tenant, name string, err error) {
	fullName, err := sso.Select(providers, idToken)
	tenant, name, _ = strings.Cut(fullName, "/")
	return tenant, name, err
}
