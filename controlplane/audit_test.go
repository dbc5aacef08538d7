// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestAuditShowsEachTenantItsOwn(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.Tenants().Create(ctx, control.ScopeSpec{Name: "rival"}))
	boss, rival := s.key("acme", "boss", "*:*"), s.key("rival", "app", "*:*")
	for range 2 {
		value(boss.CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: "orders"}))
	}
	s.server.Load().store.Cached(func(st *store.State) {
		if len(st.AuditEntries(0, 9, func(e *control.AuditEntry) bool { return e.Action == "create-stream" })) != 1 {
			t.Error("the change was committed without its entry")
		}
	})
	s.expect(code.Conflict, boss.Tenancy().Namespaces("acme").Delete(ctx, "prod", 0))
	s.expect(code.PermissionDenied, errOf(rival.Stream(ctx, "acme", "prod", "orders")))
	s.expect(code.Unauthenticated, errOf(s.client("mgk_wrong").Exchange(ctx)))
	s.restart()
	lines := func(tenant string) (all []string) {
		for _, e := range collect(s.Audit(ctx, tenant, 0)) {
			all = append(all, strings.Join([]string{e.Actor, e.Address, e.Action, e.Resource, e.Result}, " "))
		}
		return all
	}
	if got := lines("acme"); !slices.Equal(got, []string{
		"operator  create-key /v1/tenants/acme/keys/boss ok",
		"acme/boss 127.0.0.1 create-stream /v1/tenants/acme/namespaces/prod/streams/orders ok",
		"acme/boss 127.0.0.1 delete-namespace /v1/tenants/acme/namespaces/prod conflict",
	}) {
		t.Errorf("acme sees %q", got)
	}
	for _, want := range []string{
		"rival/app 127.0.0.1 get-stream /v1/tenants/acme/namespaces/prod/streams/orders permission_denied",
		" 127.0.0.1 create-token /v1/token unauthenticated",
	} {
		if got := lines(""); !slices.Contains(got, want) {
			t.Errorf("operators do not see %q in %q", want, got)
		}
	}
}

func TestAuditRetention(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	s.expect(code.BadRequest, s.SetAuditRetention(ctx, control.AuditRetention{MaxEntries: 100}))
	const refusals = 2000
	for i := range refusals {
		s.server.Load().tenancy.Record(control.AuditEntry{Resource: fmt.Sprint(i / 2), Result: "unauthenticated"})
	}
	counted := 0
	for _, e := range collect(s.Audit(ctx, "", 2)) {
		counted += 1 + e.Repeats
	}
	if counted != refusals {
		t.Errorf("the log accounts for %d refusals, want %d", counted, refusals)
	}
	s.expect(nil, s.SetAuditRetention(ctx, control.AuditRetention{MaxAge: control.Duration(time.Hour), MaxEntries: 100}))
	s.advance(time.Second)
	s.restart()
	all := collect(s.Audit(ctx, "", 0))
	if len(all) != 102 || all[0].Action != "create-tenant" {
		t.Fatalf("got %d entries from %+v on, want two changes and 100 refusals", len(all), all[0])
	}
	s.advance(2 * time.Hour)
	s.restart()
	s.token(s.operator)
	s.key("acme", "late")
	if later := collect(s.Audit(ctx, "", 0)); len(later) != 1 || later[0].ID != all[101].ID+1 {
		t.Errorf("after the entries expired: %+v", later)
	}
}

func brokerEntry(key, actor, action, log string, at time.Time) control.AuditEntry {
	return control.AuditEntry{
		Key: key, Time: at, Actor: actor, Action: action, Result: control.AuditOK, Tenant: "acme",
		Resource: "/v1/tenants/acme/namespaces/prod/logs/" + log,
	}
}

func TestBrokersEntriesAreStoredOnceAndDisplaceNoChange(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	s.expect(nil, s.SetAuditRetention(ctx, control.AuditRetention{MaxAge: control.Duration(time.Hour), MaxEntries: 100}))
	changes := collect(s.Audit(ctx, "", 0))
	if got := changes[len(changes)-1].Detail; got != "max_age=1h max_entries=100" {
		t.Errorf("the change of the retention has the detail %q", got)
	}
	var entries []control.AuditEntry
	for i := range 150 {
		entries = append(entries, brokerEntry(fmt.Sprint(i), "acme/ann", "trim-records", "orders", s.now().AddDate(1, 0, 0)))
	}
	s.expect(nil, s.server.Load().RecordAudit(ctx, entries[:90]))
	s.restart()
	s.expect(nil, s.server.Load().RecordAudit(ctx, slices.Concat(entries, entries[149:])))
	if all := collect(s.Audit(ctx, "", 0)); len(all) != len(changes)+150 {
		t.Errorf("150 entries of a broker were stored as %d", len(all)-len(changes))
	}
	s.advance(time.Second)
	for range 2 {
		all := collect(s.Audit(ctx, "", 0))
		if len(all) != len(changes)+100 || !slices.Equal(all[:len(changes)], changes) {
			t.Fatalf("got %d entries from %+v on, want %d changes and 100 of the broker", len(all), all[0], len(changes))
		}
		if e := all[len(changes)]; e.Key != "50" || e.Node != "n1" || e.Time.After(s.now()) {
			t.Errorf("the broker's oldest entry is %+v", e)
		}
		s.restart()
	}
}

func TestAuditFilters(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	boss := s.key("acme", "boss", "*:*")
	value(boss.CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: "orders"}))
	s.advance(time.Minute)
	since := s.now()
	patch := control.LogPatch{MaxAge: new(control.Duration(time.Second))}
	value(boss.Logs(control.PresetStream).Update(ctx, "acme", "prod", "orders", 0, patch))
	s.expect(nil, s.server.Load().RecordAudit(ctx, []control.AuditEntry{
		brokerEntry("a", "acme/ann", "delete-group", "orders/groups/g", since),
		brokerEntry("b", "default/root", "trim-records", "old-orders", since),
	}))
	for _, test := range []struct{ tenant, query, want string }{
		{"", "log=orders", "create-stream; update-stream max_age=1s; delete-group"},
		{"", "log=acme/prod/orders&actor=boss", "create-stream; update-stream max_age=1s"},
		{"", "log=test/orders", ""},
		{"", "log=g", ""},
		{"", "actor=acme/ann", "delete-group"},
		{"", "actor=root", "trim-records"},
		{"acme", "actor=root", ""}, // a tenant must not learn the names of operators
		{"acme", "actor=operator&action=trim-records", "trim-records"},
		{"acme", "since=" + since.UTC().Format(time.RFC3339), "update-stream max_age=1s; delete-group; trim-records"},
	} {
		var got []string
		for _, e := range s.listAudit(test.tenant, test.query) {
			got = append(got, strings.TrimSpace(e.Action+" "+e.Detail))
		}
		if got := strings.Join(got, "; "); got != test.want {
			t.Errorf("%s of tenant %q: got %q, want %q", test.query, test.tenant, got, test.want)
		}
	}
}

func TestAuditNamesTheChangedLimitsOfAQuota(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.key("acme", "boss", "*:*").CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: "orders"}))
	for _, test := range []struct {
		target string
		quota  control.Quota
		want   string
	}{
		{"acme", control.Quota{BytesIn: 9000, Logs: 5}, "set-tenant-quota bytes_in=9000 logs=5"},
		{"acme/prod/orders", control.Quota{BytesIn: 9000}, "set-log-quota bytes_in=9000"},
		{"acme", control.Quota{BytesIn: 9000, Connections: 2}, "set-tenant-quota logs=0 connections=2"},
	} {
		value(s.SetQuota(ctx, test.target, 0, test.quota))
		newest := s.listAudit("", "order=newest")[0]
		if got := newest.Action + " " + newest.Detail; got != test.want {
			t.Errorf("after setting %+v for %s: got %q, want %q", test.quota, test.target, got, test.want)
		}
	}
}

func TestPreviewsAreAuditedOnlyIfDenied(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	boss := s.key("acme", "boss", "*:*")
	value(boss.CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: "orders"}))
	before := len(s.listAudit("", ""))
	// Each of these only describes a change, whether it succeeds or not.
	_, _ = s.operator.PromoteShard(ctx, "acme", "prod", "orders", 0, control.PromoteRequest{})
	_, _ = s.operator.PruneTier(ctx, control.TierPruneRequest{})
	_, _ = s.operator.RecoverStream(ctx, control.RecoverRequest{Attempt: "a", ID: "1", DryRun: true})
	if added := s.listAudit("", "")[before:]; len(added) > 0 {
		t.Errorf("previews were recorded: %+v", added)
	}
	_, _ = boss.PromoteShard(ctx, "acme", "prod", "orders", 0, control.PromoteRequest{})
	_, _ = s.operator.PromoteShard(ctx, "acme", "prod", "orders", 0, control.PromoteRequest{Node: "b9", Force: true})
	got := s.listAudit("", "action=promote-shard")
	if len(got) != 2 || got[0].Result != code.PermissionDenied.Error() || got[1].Detail != "node=b9" {
		t.Errorf("a denied preview and a real promotion left %+v", got)
	}
}

func TestTenantIsOfferedOnlyItsOwnAuditActions(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.Tenants().Create(ctx, control.ScopeSpec{Name: "rival"}))
	s.key("rival", "app", "*:*")
	value(s.key("acme", "boss", "*:*").CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: "orders"}))
	for path, want := range map[string]bool{"/v1": true, "/v1/tenants/acme": true, "/v1/tenants/rival": false} {
		var actions control.Items[string]
		s.getAsOperator(s.url+path+"/audit/actions", &actions)
		if slices.Contains(actions.Items, "create-stream") != want || !slices.Contains(actions.Items, "create-key") {
			t.Errorf("%s offers %q", path, actions.Items)
		}
	}
}

func (s *site) getAsOperator(url string, into any) {
	req := value(http.NewRequestWithContext(s.t.Context(), http.MethodGet, url, nil))
	req.Header.Set("Authorization", "Bearer "+value(s.operator.Exchange(s.t.Context())).Token)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	s.expect(nil, errors.Join(json.NewDecoder(res.Body).Decode(into), res.Body.Close()))
	if res.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s", url, res.Status)
	}
}

// listAudit reads one entry per page, so that the filters must hold across pages.
func (s *site) listAudit(tenant, query string) (all []control.AuditEntry) {
	url := s.url + "/v1/audit"
	if tenant != "" {
		url = s.url + "/v1/tenants/" + tenant + "/audit"
	}
	for cursor := "0"; cursor != ""; {
		var page control.Page[control.AuditEntry]
		s.getAsOperator(url+"?limit=1&cursor="+cursor+"&"+query, &page)
		all, cursor = append(all, page.Items...), page.Next
	}
	return all
}
