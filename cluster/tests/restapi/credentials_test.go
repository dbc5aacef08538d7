// SPDX-License-Identifier: Apache-2.0

package restapi

import (
	"net/http"
	"strings"
	"testing"

	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func (s *site) awaitScrape(url, bearer string, status int) {
	s.t.Helper()
	await.True(s.t, url+"/metrics to respond "+http.StatusText(status), func() bool {
		return s.send(http.MethodGet, url+"/metrics", bearer, "").status == status
	})
}

func (s *site) checkMetricsKey() {
	key := s.key("default", "prometheus", "metrics")
	tok := s.token(key)
	for _, url := range []string{s.url, s.broker} {
		s.awaitScrape(url, key, http.StatusOK)
		s.awaitScrape(url, s.context.APIKey, http.StatusUnauthorized)
	}
	for _, bearer := range []string{key, tok} {
		s.expectProblem("profiles", http.StatusUnauthorized, s.send(http.MethodGet, s.broker+"/debug/pprof/", bearer, ""))
	}
	s.expectProblem("tenants", http.StatusForbidden, s.send(http.MethodGet, s.url+"/v1/tenants", tok, ""))
	s.revoke("default", "prometheus")
	for _, url := range []string{s.url, s.broker} {
		s.awaitScrape(url, key, http.StatusUnauthorized)
		s.awaitScrape(url, tok, http.StatusUnauthorized)
	}
}

// rotateSigningKeys checks that a broker accepts the tokens from before and after a rotation.
func (s *site) rotateSigningKeys() {
	before := s.token(s.context.APIKey)
	s.send(http.MethodPost, s.url+"/v1/signing-keys", before, `{"delay":"0s"}`, "X-Request-Id", "rotation")
	after := s.token(s.context.APIKey)
	s.awaitScrape(s.broker, after, http.StatusOK) // the control plane does not wait for a stalled broker
	if r := s.send(http.MethodGet, s.broker+"/metrics", before, ""); r.status != http.StatusOK {
		s.t.Errorf("a token from before the rotation: %+v", r)
	}
	var keys []control.SigningKey
	await.True(s.t, "the new key to sign", func() bool {
		keys = retry(s, func() ([]control.SigningKey, error) { return s.SigningKeys(s.t.Context()) })
		return keys[0].State == "retiring"
	})
	retry(s, func() (any, error) { return nil, s.RevokeSigningKey(s.t.Context(), keys[0].ID) })
	s.awaitScrape(s.broker, before, http.StatusUnauthorized)
}

// compareInstances checks that an instance that only followed the changes has the same state.
func (s *site) compareInstances() {
	_, other, _ := strings.Cut(s.context.HTTP, ",")
	tok := s.token(s.context.APIKey)
	for _, path := range []string{"/v1/export", "/v1/signing-keys", "/v1/audit?limit=1000", "/v1/tenants/present/keys"} {
		await.True(s.t, "the instances to agree on "+path, func() bool {
			r := s.send(http.MethodGet, s.url+path, tok, "")
			return r.status == http.StatusOK && r == s.send(http.MethodGet, other+path, tok, "")
		})
	}
}

func TestRevocationSurvivesOutageAndRestore(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Brokers: 1, Store: local.Postgres})
	s := newSite(t, c.Context(), c.Process("b1").HTTP, c.Connect)
	successor, scraper := s.key("default", "successor", "*:*/*/*"), s.key("default", "prometheus", "metrics")
	dump, err := c.Postgres().Dump(t.Context())
	s.must(err)
	tok := s.token(s.context.APIKey)
	s.revoke("default", "admin")
	s.awaitScrape(s.broker, tok, http.StatusUnauthorized)

	c.Stop("cp1")
	c.Stop("b1")
	c.Start("b1")
	s.http.CloseIdleConnections()
	s.awaitScrape(s.broker, scraper, http.StatusOK)
	s.expectProblem("a revoked token after a restart", http.StatusUnauthorized, s.send(http.MethodGet, s.broker+"/metrics", tok, ""))

	s.must(c.Postgres().Restore(t.Context(), dump))
	c.Start("cp1")
	s.awaitScrape(s.url, tok, http.StatusUnauthorized)
	c.Stop("cp1")
	c.Start("cp1")
	s.http.CloseIdleConnections()
	s.expectProblem("the revoked admin key", http.StatusUnauthorized, s.login(s.url, s.context.APIKey))
	s.token(successor)
}

func TestNarrowingARoleCannotLockOperatorsOut(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Brokers: 1})
	s := newSite(t, c.Context(), c.Process("b1").HTTP, c.Connect)
	all, err := token.ParseGrant("*:*/*/*")
	s.must(err)
	_, err = s.Roles("default").Create(t.Context(), admin.RoleSpec{Name: "ops", Grants: []admin.Grant{all}})
	s.must(err)
	key, err := s.Keys("default").Create(t.Context(), admin.APIKeySpec{Name: "last", Roles: []string{"ops"}})
	s.must(err)
	s.revoke("default", "admin")
	s.context.APIKey = key.Secret
	s.Client = s.admin(s.url)

	const narrow = `{"name":"ops","grants":[{"actions":["read"],"resource":"*"}]}`
	tok, role := s.token(key.Secret), s.url+"/v1/tenants/default/roles/ops"
	s.expectProblem("replace", http.StatusConflict, s.send(http.MethodPut, role, tok, narrow))
	r := s.send(http.MethodPost, s.url+"/v1/apply", tok, `{"tenants":[{"name":"default","roles":[`+narrow+`]}]}`)
	if r.status == http.StatusOK || !strings.Contains(r.body, "no operator key") {
		t.Fatalf("apply: %+v", r)
	}
	s.key("default", "second", "*:*/*/*")
	if r := s.send(http.MethodPut, role, tok, narrow); r.status != http.StatusOK {
		t.Errorf("with a second operator: %+v", r)
	}
}
