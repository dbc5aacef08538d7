// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// sign returns a token with a type in its header, and with the members of a JSON object as further claims.
func (s *ssoSite) sign(headerType, members string) string {
	claims := jwt.MapClaims{"iss": s.spec.Issuer, "sub": "ada", "exp": s.now().Unix() + 60}
	value(0, json.Unmarshal([]byte("{"+members+"}"), &claims))
	s.mu.Lock()
	defer s.mu.Unlock()
	t := jwt.NewWithClaims(jwt.SigningMethodRS256, claims)
	t.Header["typ"], t.Header["kid"] = headerType, value(s.idp.Keypair.KeyID())
	return value(t.SignedString(s.idp.Keypair.PrivateKey))
}

// mapOnly replaces the provider's mappings by one, given as CLAIM=VALUE.
func (s *ssoSite) mapOnly(mapping string) {
	claim, wanted, _ := strings.Cut(mapping, "=")
	s.spec.Mappings = []control.RoleMapping{{Claim: claim, Value: wanted, Role: "plain"}}
	value(s.Roles("acme").Create(s.t.Context(), control.RoleSpec{Name: "plain", Grants: grants("publish:prod/t")}))
	value(s.Providers("acme").Replace(s.t.Context(), "sso", 0, s.spec))
}

func (s *ssoSite) exchange(token string) error {
	return errOf(s.ExchangeIDToken(s.t.Context(), "acme", "sso", token))
}

func TestTokensOfCommonProviders(t *testing.T) {
	const (
		keycloak = `"aud": ["margay", "account"], "azp": "shop", "scope": "profile kafka", "realm_access": {"roles": ["ops"]}`
		auth0    = `"sub": "auth0|1", "aud": ["margay", "https://acme.auth0.example/userinfo"], "azp": "shop"`
		github   = `"sub": "repo:acme/shop:ref:refs/heads/main", "repository": "acme/shop"`
	)
	s := newSSOSite(t)
	for _, c := range []struct {
		name, headerType, claims, mapping string
		want                              error
	}{
		{"Keycloak's access token", "JWT", keycloak + `, "typ": "Bearer"`, "realm_access.roles=ops", nil},
		{"its client", "JWT", keycloak + `, "typ": "Bearer"`, "azp=shop", nil},
		{"one for other audiences", "JWT", keycloak + `, "typ": "Bearer", "aud": ["wiki", "account"]`, "azp=shop", code.Unauthenticated},
		{"one that Margay's client got", "JWT", `"typ": "Bearer", "aud": "account", "azp": "margay"`, "sub=ada", code.Unauthenticated},
		{"one bound to a key", "JWT", keycloak + `, "typ": "Bearer", "cnf": {"x5t#S256": "a"}`, "azp=shop", code.Unauthenticated},
		{"Keycloak's ID token of another client", "JWT", keycloak + `, "typ": "ID"`, "azp=shop", code.Unauthenticated},
		{"an unmarked token with a scope", "JWT", keycloak, "azp=shop", code.Unauthenticated},
		{"a logout token", "logout+jwt", `"aud": "margay", "events": {"http://schemas.openid.net/event/backchannel-logout": {}}`, "sub=ada", code.Unauthenticated},
		{"RFC 9068", "at+jwt", keycloak, "azp=shop", nil},
		{"its media type", "application/at+JWT", keycloak, "azp=shop", nil},
		{"Auth0's access token", "JWT", auth0 + `, "scope": "openid read:orders"`, "scope=read:orders", nil},
		{"its custom claim", "JWT", auth0 + `, "scope": "openid", "https://acme.example/roles": ["ops"]`, "https://acme.example/roles=ops", nil},
		{"no scope", "JWT", auth0, "azp=shop", code.Unauthenticated},
		{"Entra's user", "JWT", `"aud": "margay", "azp": "shop", "scp": "Orders.Read Orders.Write"`, "scp=Orders.Write", nil},
		{"Entra's application", "JWT", `"aud": "margay", "azp": "shop", "roles": ["Orders.All"]`, "roles=Orders.All", nil},
		{"Okta", "", `"aud": "margay", "cid": "shop", "scp": ["openid", "kafka"]`, "scp=kafka", nil},
		{"Google", "JWT", `"aud": "margay", "azp": "1042", "email": "a@b.example", "email_verified": true`, "email=a@b.example", nil},
		{"Kubernetes", "", `"aud": ["margay", "vault"], "sub": "system:serviceaccount:a:b", "kubernetes.io": {"namespace": "a"}`, "kubernetes.io.namespace=a", nil},
		{"its API server's token", "", `"aud": ["https://kubernetes.default.svc"]`, "sub=ada", code.Unauthenticated},
		{"GitHub Actions", "JWT", github + `, "aud": "margay"`, "sub=repo:acme/shop:ref:refs/heads/main", nil},
		{"its default audience", "JWT", github + `, "aud": "https://github.com/acme"`, "repository=acme/shop", code.Unauthenticated},
	} {
		s.mapOnly(c.mapping)
		if err := s.exchange(s.sign(c.headerType, c.claims)); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestOnlyScopesAreSplitAtSpaces(t *testing.T) {
	s := newSSOSite(t)
	for _, c := range []struct {
		mapping, claim string
		want           error
	}{
		{"scope=kafka", `"scope": "profile kafka"`, nil},
		{"scp=kafka", `"scp": "kafka profile"`, nil},
		{"scope=kafka", `"scope": "profile kafka-read"`, code.PermissionDenied},
		{"scope=kafka", `"scope": ["not kafka"]`, code.PermissionDenied},
		{"scope=read write", `"scope": "read write"`, nil},
		{"scope=read write", `"scope": "read"`, code.PermissionDenied},
		{"groups=admins", `"groups": "former admins"`, code.PermissionDenied},
		{"app.scope=kafka", `"app": {"scope": "not kafka"}`, code.PermissionDenied},
	} {
		s.mapOnly(c.mapping)
		if err := s.exchange(s.sign("JWT", `"aud": "margay", `+c.claim)); !errors.Is(err, c.want) {
			t.Errorf("%s with %s: got %v, want %v", c.mapping, c.claim, err, c.want)
		}
	}
}

const cognitoToken = `"token_use": "access", "client_id": "margay", "scope": "orders/read orders/write"`

func TestTokenWithoutAnAudienceIsRefusedByName(t *testing.T) {
	s := newSSOSite(t)
	s.mapOnly("scope=orders/read")
	err := s.exchange(s.sign("", cognitoToken))
	if s.expect(code.Unauthenticated, err); !strings.Contains(fmt.Sprint(err), "--audience-claim client_id") {
		t.Errorf("the error has no remedy: %v", err)
	}
}

func TestIssuerSelectsItsOnlyProvider(t *testing.T) {
	s, ctx := newSSOSite(t), t.Context()
	subjectOf := func(claims string) (string, error) {
		res, err := s.ExchangeIDToken(ctx, "", "", s.sign("JWT", `"groups": "staff", `+claims))
		if err != nil {
			return "", err
		}
		return value(s.verify(res.Token)).Subject, nil
	}
	expect := func(claims, want string) {
		t.Helper()
		if got, err := subjectOf(claims); got != want || (want == "" && !errors.Is(err, code.Unauthenticated)) {
			t.Errorf("%s: got %q (%v), want %q", claims, got, err, want)
		}
	}
	add := func(name, audience string) {
		spec := s.spec
		spec.Name, spec.Audience = name, audience
		value(s.Providers("acme").Create(ctx, spec))
	}
	expect(`"aud": "margay"`, "oidc/acme/sso/ada")
	expect(`"aud": "wiki"`, "")
	expect(`"aud": "margay", "iss": "https://login.invalid"`, "")
	add("wiki", "wiki")
	expect(`"aud": "margay"`, "oidc/acme/sso/ada")
	expect(`"aud": "wiki"`, "oidc/acme/wiki/ada")
	expect(`"aud": ["margay", "wiki"]`, "")
	add("twin", "margay")
	expect(`"aud": "margay"`, "")
	s.expect(nil, s.Providers("acme").Delete(ctx, "sso", 0))
	expect(`"aud": "margay"`, "oidc/acme/twin/ada")
	s.expect(code.BadRequest, errOf(s.ExchangeIDToken(ctx, "other", "", s.sign("JWT", `"aud": "margay"`))))
}
