// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"fmt"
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
