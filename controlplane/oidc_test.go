// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// ssoSite is a site whose tenant trusts a local provider.
type ssoSite struct {
	*site
	spec control.ProviderSpec

	mu      sync.Mutex // held while the provider serves a request
	idp     *mockoidc.MockOIDC
	fetches int
}

func newSSOSite(t *testing.T) *ssoSite {
	s := &ssoSite{site: newSite(t), idp: value(mockoidc.NewServer(nil))}
	s.expect(nil, s.idp.AddMiddleware(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.fetches++
			next.ServeHTTP(w, r)
		})
	}))
	s.expect(nil, s.idp.Start(value(net.Listen("tcp", "127.0.0.1:0")), nil))
	t.Cleanup(func() { s.idp.Shutdown() })
	s.spec = control.ProviderSpec{Name: "sso", Issuer: s.idp.Issuer(), Audience: "margay", Mappings: []control.RoleMapping{
		{Claim: "groups", Value: "staff", Role: "user"},
		{Claim: "realm.roles", Value: "staff", Role: "user"},
		{Claim: "email", Value: "ada@example.com", Role: "user"},
	}}
	value(s.Roles("acme").Create(t.Context(), control.RoleSpec{Name: "user", Grants: grants("publish:prod/t:user/{id}/#")}))
	value(s.Providers("acme").Create(t.Context(), s.spec))
	return s
}

// login exchanges an ID token that key has signed.
func (s *ssoSite) login(key *mockoidc.Keypair, overrides jwt.MapClaims) (string, error) {
	claims := jwt.MapClaims{
		"iss": s.spec.Issuer, "aud": "margay", "sub": "ada", "groups": []string{"x", "staff"}, "exp": s.now().Unix() + 60,
	}
	maps.Copy(claims, overrides)
	s.mu.Lock()
	idToken := value(key.SignJWT(claims))
	s.mu.Unlock()
	res, err := s.ExchangeIDToken(s.t.Context(), "acme", "sso", idToken)
	return res.Token, err
}

func TestOIDCMapsClaimsToRoles(t *testing.T) {
	s := newSSOSite(t)
	key := s.idp.Keypair
	for _, c := range []struct {
		claims jwt.MapClaims
		want   error
	}{
		{jwt.MapClaims{"groups": "staff"}, nil},
		{jwt.MapClaims{"groups": nil, "realm": map[string]any{"roles": []string{"staff"}}}, nil},
		{jwt.MapClaims{"groups": nil, "email": "ada@example.com", "email_verified": true}, nil},
		{jwt.MapClaims{"groups": nil, "email": "ada@example.com"}, code.PermissionDenied},
		{jwt.MapClaims{"groups": "staffing"}, code.PermissionDenied},
		{jwt.MapClaims{"sub": "+"}, code.PermissionDenied},
		{jwt.MapClaims{"sub": "bob/x"}, code.PermissionDenied},
		{jwt.MapClaims{"sub": ""}, code.Unauthenticated},
		{jwt.MapClaims{"aud": "another-app"}, code.Unauthenticated},
		{jwt.MapClaims{"iss": s.url}, code.Unauthenticated},
		{jwt.MapClaims{"exp": s.now().Unix() - 1}, code.Unauthenticated},
	} {
		t.Log(c.claims)
		s.expect(c.want, errOf(s.login(key, c.claims)))
	}
	tok := value(s.login(key, nil))
	c := value(s.verify(tok))
	if token.FormatGrant(c.Grants[0]) != "publish:acme/prod/t:user/ada/#" || c.Tenant != "acme" || c.ExpiresAt.Sub(s.now()) != time.Minute {
		t.Errorf("claims: %+v", c)
	}
	s.spec.Blocked = []string{"ada"}
	value(s.Providers("acme").Replace(t.Context(), "sso", 0, s.spec))
	s.expect(token.ErrRevoked, errOf(s.verify(tok)))
	s.expect(code.PermissionDenied, errOf(s.login(key, nil)))
	tok = value(s.login(key, jwt.MapClaims{"sub": "bob"}))
	s.expect(nil, errOf(s.verify(tok)))
	s.expect(nil, s.Providers("acme").Delete(t.Context(), "sso", 0))
	s.expect(token.ErrRevoked, errOf(s.verify(tok)))
	s.expect(code.Unauthenticated, errOf(s.login(key, nil)))
}

func TestOIDCFollowsRotationWithFewFetches(t *testing.T) {
	s := newSSOSite(t)
	next := value(mockoidc.RandomKeypair(2048))
	for i := range 30 {
		if next.Kid = fmt.Sprint("unknown-", i); errOf(s.login(next, nil)) == nil {
			t.Fatal("an unknown key was accepted")
		}
	}
	value(s.login(s.idp.Keypair, nil))
	s.mu.Lock()
	if s.idp.Keypair = next; s.fetches != 2 {
		t.Errorf("%d fetches, want one of the configuration and one of the keys", s.fetches)
	}
	s.mu.Unlock()
	s.advance(5 * time.Second)
	value(s.login(next, nil))
	for range 2 {
		s.idp.QueueError(&mockoidc.ServerError{Code: http.StatusServiceUnavailable})
	}
	s.advance(2 * time.Hour)
	s.expect(nil, errOf(s.login(next, nil)))
}
