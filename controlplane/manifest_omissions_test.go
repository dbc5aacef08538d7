// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const bareProvider = `"name": "sso", "issuer": "https://login.invalid", "audience": "margay"`

// newShop returns a site with the tenant of [shopManifest], whose provider blocks ada and has no mappings.
func newShop(t *testing.T) *site {
	s := newSite(t)
	m := shopManifest(`"logs": 3`, `"logs": 3, "connections": 9`)
	m.Tenants[0].Providers[0].Mappings, m.Tenants[0].Providers[0].Blocked = nil, []string{"ada"}
	value(s.Apply(t.Context(), m, ""))
	return s
}

// applyJSON applies some fields of the tenant shop. Headers are names and values.
func (s *site) applyJSON(query, fields string, headers ...string) *httptest.ResponseRecorder {
	body := strings.NewReader(`{"tenants": [{"name": "shop", ` + fields + `}]}`)
	req, res := httptest.NewRequestWithContext(s.t.Context(), http.MethodPost, "/v1/apply?"+query, body), httptest.NewRecorder()
	req.Header.Set("Authorization", "Bearer "+s.token(s.operator))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	s.server.Load().Handler().ServeHTTP(res, req)
	return res
}

func TestManifestRemovesOnlyTheSettingsThatItStates(t *testing.T) {
	s := newShop(t)
	const logQuota = `"namespaces": [{"name": "prod", "streams": [{"name": "orders", "quota": %}]}]`
	for _, c := range []struct{ omits, refusal, removes string }{
		{`"providers": [{` + bareProvider + `}]`, "provider shop/sso would lose its blocked", `"providers": [{` + bareProvider + `, "blocked": []}]`},
		{`"roles": [{"name": "reader"}]`, "role shop/reader would lose its grants", `"roles": [{"name": "reader", "grants": []}]`},
		{`"quota": {"logs": 4}`, "quota shop would lose its connections", `"quota": {"logs": 4, "connections": 0}`},
		{strings.Replace(logQuota, "%", `{"bytes_out": 5}`, 1), "quota shop/prod/orders would lose its bytes_in", strings.Replace(logQuota, "%", `{}`, 1)},
	} {
		before := value(s.Export(t.Context(), "shop"))
		changed := func() bool { return !reflect.DeepEqual(value(s.Export(t.Context(), "shop")), before) }
		for _, query := range []string{"dry_run=true", ""} {
			if res := s.applyJSON(query, c.omits); res.Code != http.StatusBadRequest || !strings.Contains(res.Body.String(), c.refusal) || changed() {
				t.Errorf("%s: got %d %s, want %q and no change", c.omits, res.Code, res.Body, c.refusal)
			}
		}
		if res := s.applyJSON("", c.removes); res.Code != http.StatusOK || !changed() {
			t.Errorf("%s: got %d %s, want a change", c.removes, res.Code, res.Body)
		}
	}
}

func TestGoClientRemovesAListWithAnEmptyOne(t *testing.T) {
	s, ctx := newShop(t), t.Context()
	provider := control.ProviderSpec{Name: "sso", Issuer: "https://login.invalid", Audience: "margay"}
	m := control.Manifest{Tenants: []control.TenantManifest{{Name: "shop", Providers: []control.ProviderSpec{provider}}}}
	s.expect(code.BadRequest, errOf(s.Apply(ctx, m, "")))
	m.Tenants[0].Providers[0].Blocked = []string{}
	m.Tenants[0].Roles = []control.RoleSpec{{Name: "reader", Grants: []token.Grant{}}}
	value(s.Apply(ctx, m, ""))
	if got := value(s.Export(ctx, "shop")).Tenants[0]; len(got.Providers[0].Blocked)+len(got.Roles[0].Grants) > 0 {
		t.Errorf("got %+v, want no blocked user and no grant", got)
	}
}

func TestCallersThatCannotSendAnEmptyValueMayOmitIt(t *testing.T) {
	const accept = "application/json, " + control.ProblemType
	for agent, want := range map[string]int{
		"margay/0.14.0": http.StatusOK, "margay-go": http.StatusOK, "Go-http-client/2.0": http.StatusOK,
		"OpenAPI-Generator/v1/java": http.StatusBadRequest,
	} {
		res := newShop(t).applyJSON("digest=", `"providers": [{`+bareProvider+`}]`, "User-Agent", agent, "Accept", accept)
		if res.Code != want {
			t.Errorf("%s: got %d %s, want %d", agent, res.Code, res.Body, want)
		}
	}
}

func TestMediaTypeDecidesOnConsentButNotOnShorthands(t *testing.T) {
	s := newShop(t)
	const lowersAge = `"namespaces": [{"name": "prod", "streams": [{"name": "orders", "max_age": "1m", "max_bytes": "1GiB"}]}]`
	for _, c := range []struct {
		fields, mediaType string
		status            int
		want              string
	}{
		{lowersAge, control.YAMLType, http.StatusBadRequest, "this permanently deletes"},
		{lowersAge, "text/plain", http.StatusUnsupportedMediaType, "unsupported"},
		{lowersAge, "application/json", http.StatusOK, "1073741824"},
		{`"quota": null`, "application/json", http.StatusBadRequest, "null is not allowed"},
		{`"quota": null`, control.YAMLType, http.StatusOK, `"changes":[]`},
		{`"quotas": {}`, "application/json", http.StatusUnprocessableEntity, "tenants[0].quotas"},
		{`"quota": {"logs": -1}`, control.YAMLType, http.StatusUnprocessableEntity, "tenants[0].quota.logs"},
	} {
		if res := s.applyJSON("", c.fields, "Content-Type", c.mediaType); res.Code != c.status || !strings.Contains(res.Body.String(), c.want) {
			t.Errorf("%s as %s: got %d %s, want %d with %q", c.fields, c.mediaType, res.Code, res.Body, c.status, c.want)
		}
	}
	if diff, err := s.Apply(t.Context(), control.Manifest{}, ""); err != nil || len(diff.Changes) > 0 {
		t.Errorf("an empty manifest: got %+v, %v", diff, err)
	}
}

func TestManifestMakesNoChangeThatWasNotPlanned(t *testing.T) {
	s, ctx := newShop(t), t.Context()
	m := control.Manifest{Tenants: []control.TenantManifest{{Name: "shop", Quota: &control.Quota{Logs: 4, Connections: 9}}}}
	planned := value(s.Diff(ctx, m))
	value(s.SetQuota(ctx, "shop", 0, control.Quota{Logs: 3, Connections: 9, BytesIn: 1 << 20})) // m would remove the new limit
	_, err := s.server.Load().tenancy.Apply(ctx, &m, tenancy.ApplyOptions{Operator: true, Planned: planned.Changes})
	s.expect(code.Conflict, err)
}
