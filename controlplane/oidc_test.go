// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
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
	down    string // requests for paths with this prefix get 503
}

func newSSOSite(t *testing.T) *ssoSite {
	s := &ssoSite{site: newSite(t), idp: value(mockoidc.NewServer(nil))}
	s.expect(nil, s.idp.AddMiddleware(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.fetches++; s.down != "" && strings.HasPrefix(r.URL.Path, s.down) {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			next.ServeHTTP(w, r)
		})
	}))
	s.expect(nil, s.idp.Start(value(net.Listen("tcp", "127.0.0.1:0")), nil))
	t.Cleanup(func() { s.idp.Shutdown() })
	s.spec = control.ProviderSpec{Name: "sso", Issuer: s.idp.Issuer(), Audience: "margay", Mappings: []control.RoleMapping{
		{Claim: "groups", Value: "staff", Role: "user"},
		{Claim: "realm.roles", Value: "staff", Role: "user"},
		{Claim: "kubernetes.io.serviceaccount.name", Value: "web", Role: "user"},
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
		{jwt.MapClaims{"groups": nil, "email": "ada@example.com", "xms_edov": true}, nil},
		{jwt.MapClaims{"groups": nil, "email": "ada@example.com", "xms_edov": false}, code.PermissionDenied},
		{jwt.MapClaims{"groups": nil, "kubernetes.io": map[string]any{"serviceaccount": map[string]any{"name": "web"}}}, nil},
		{jwt.MapClaims{"azp": "service-account"}, nil},
		{jwt.MapClaims{"aud": []string{"another-app", "margay"}, "azp": "margay"}, nil},
		{jwt.MapClaims{"aud": []string{"another-app", "margay"}, "azp": "another-app"}, code.Unauthenticated},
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

func (s *ssoSite) setDown(prefix string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = prefix
}

func TestOIDCIssuerOutageIsUnavailableAndKeepsKeys(t *testing.T) {
	s := newSSOSite(t)
	known, unknown := s.idp.Keypair, value(mockoidc.RandomKeypair(2048))
	for _, down := range []string{"/", mockoidc.JWKSEndpoint} {
		s.setDown(down)
		s.expect(code.Unavailable, errOf(s.login(known, nil)))
		s.advance(time.Minute)
	}
	s.setDown("")
	value(s.login(known, nil))
	for _, down := range []string{"/", mockoidc.JWKSEndpoint} {
		s.setDown(down)
		s.advance(2 * time.Hour)
		s.expect(nil, errOf(s.login(known, nil)))
		s.expect(code.Unavailable, errOf(s.login(unknown, nil)))
		s.expect(code.Unauthenticated, errOf(s.login(known, jwt.MapClaims{"aud": "another-app"})))
	}
	s.setDown("")
	s.advance(time.Minute)
	s.expect(code.Unauthenticated, errOf(s.login(unknown, nil)))
}

func TestOIDCLoginDoesNotWaitForAHangingIssuer(t *testing.T) {
	t.Parallel()
	s := newSSOSite(t)
	value(s.login(s.idp.Keypair, nil))
	s.advance(2 * time.Hour)
	idToken := value(s.idp.Keypair.SignJWT(jwt.MapClaims{
		"iss": s.spec.Issuer, "aud": "margay", "sub": "ada", "groups": "staff", "exp": s.now().Unix() + 60,
	}))
	s.mu.Lock()
	defer s.mu.Unlock()
	// The timeout is below that of a fetch.
	c := value(control.NewClient(control.ClientConfig{Address: s.url, Timeout: 9 * time.Second}))
	defer c.Close()
	s.expect(nil, errOf(c.Tenancy().ExchangeIDToken(t.Context(), "acme", "sso", idToken)))
}

func TestOIDCBlocksAnEmailInAnyCase(t *testing.T) {
	s := newSSOSite(t)
	s.spec.IDClaim, s.spec.Blocked = "upn", []string{"Ada@Example.com", "Bob"}
	value(s.Providers("acme").Replace(t.Context(), "sso", 0, s.spec))
	s.expect(code.PermissionDenied, errOf(s.login(s.idp.Keypair, jwt.MapClaims{"upn": "ada@example.com"})))
	s.expect(nil, errOf(s.login(s.idp.Keypair, jwt.MapClaims{"upn": "bob"})))
}

func TestOIDCNamesOmittedGroups(t *testing.T) {
	s := newSSOSite(t)
	_, err := s.login(s.idp.Keypair, jwt.MapClaims{
		"groups": nil, "_claim_names": map[string]string{"groups": "src1"},
		"_claim_sources": map[string]any{"src1": map[string]string{"endpoint": s.url}},
	})
	if s.expect(code.PermissionDenied, err); !strings.Contains(fmt.Sprint(err), "too many") {
		t.Errorf("the error does not name the cause: %v", err)
	}
}
