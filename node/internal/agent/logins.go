// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"

	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/token"
)

// LoginClaims is like [Agent.KeyClaims] for a SCRAM user or a certificate's subject. The caller checks the
// client's proof. If the login is unknown or revoked, the results are zero.
func (a *Agent) LoginClaims(name brokerapi.LoginName) (brokerapi.Login, token.Claims) {
	if !a.hasRecentKeys() {
		return brokerapi.Login{}, token.Claims{}
	}
	return a.keys.login(name, a.catalog.access())
}

// UserClaims is like [Agent.KeyClaims] for an ID token. It may contact the issuer. If provider is empty, the
// token's issuer selects it and the tenant.
func (a *Agent) UserClaims(ctx context.Context, tenant, provider, idToken string) (token.Claims, error) {
	if provider == "" {
		var err error
		tenant, provider, err = identity.SelectProvider(a.keys.activeProviders(a.catalog.access()), idToken)
		if err != nil {
			return token.Claims{}, err
		}
	}
	p, ok := a.keys.provider(tenant, provider)
	if !ok || !a.hasRecentKeys() {
		return token.Claims{}, fmt.Errorf("this broker knows no provider %s/%s", tenant, provider)
	}
	user, roles, err := a.keys.idTokens.Identify(ctx, tenant, p, idToken, a.cfg.Wall)
	if err != nil {
		return token.Claims{}, err
	}
	claims, ok := a.keys.userClaims(user, roles, a.catalog.access())
	if !ok || len(roles) == 0 {
		return token.Claims{}, fmt.Errorf("user %q is blocked or has no role", user.Name)
	}
	return claims, nil
}

// FetchLogin asks the control plane for a login. During a known outage it fails at once.
func (a *Agent) FetchLogin(ctx context.Context, name brokerapi.LoginName) (l brokerapi.Login, err error) {
	if a.Outage() > 0 {
		return l, errors.New("the control plane is unreachable")
	}
	err = a.callAny(ctx, brokerapi.LoginPath, name, &l)
	return l, err
}

// LoginToken asks the control plane for the token of a login whose proof the caller has checked.
func (a *Agent) LoginToken(ctx context.Context, ref brokerapi.LoginRef) (t brokerapi.LoginToken, err error) {
	err = a.callAny(ctx, brokerapi.LoginTokenPath, ref, &t)
	return t, err
}
