// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/wire/control"
)

func TestStatusNamesSubjectsOutsideTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		api, ctx := n.Control(), t.Context()
		got(api.Tenancy().Tenants().Create(ctx, control.ScopeSpec{Name: "acme"}))(t)
		got(s.owner().RegisterSchema(ctx, "known", record("a"), -1, -1))(t)
		got(s.client(sr.BasicAuth("acme/typo", s.key)).RegisterSchema(ctx, "orders-value", record("a"), -1, -1))(t)
		time.Sleep(time.Minute)
		status := got(api.Status(ctx))(t)
		if text := fmt.Sprint(status.Warnings); !strings.Contains(text, `exist: "acme/typo";`) || status.Verdict != control.Healthy {
			t.Errorf("the node is %s, with the warnings %s", status.Verdict, text)
		}
		if err := api.Tenancy().Tenants().Delete(ctx, "acme", 0); !strings.Contains(fmt.Sprint(err), `"orders-value"`) {
			t.Errorf("delete the tenant: %v", err)
		}
		got(api.Tenancy().Namespaces("acme").Create(ctx, control.ScopeSpec{Name: "typo"}))(t)
		same(t, got(api.Status(ctx))(t).Warnings, "[]")
	})
}

func TestSettingsEndWithTheirScope(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		tenancy, ctx := n.Control().Tenancy(), t.Context()
		got(tenancy.Tenants().Create(ctx, control.ScopeSpec{Name: "acme"}))(t)
		got(tenancy.Namespaces("acme").Create(ctx, control.ScopeSpec{Name: "prod"}))(t)
		var clients []*sr.Client
		for _, namespace := range []string{"acme/prod", "acme/prod2", "acme2/prod"} { // the catalog has only the first
			cl := s.client(sr.BasicAuth(namespace, s.key))
			noError(t, cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "s")[0].Err)
			noError(t, cl.SetMode(ctx, sr.ModeReadOnly)[0].Err)
			clients = append(clients, cl)
		}
		settings := func() (all []string) {
			for _, cl := range clients {
				all = append(all, fmt.Sprint(cl.Mode(ctx)[0].Mode, "/", codeOf(cl.Compatibility(ctx, "s")[0].Err)))
			}
			return all
		}
		if tenancy.Tenants().Delete(ctx, "acme", 0) == nil {
			t.Fatal("a tenant with a namespace was deleted")
		}
		same(t, settings(), "[READONLY/0 READONLY/0 READONLY/0]")
		noError(t, tenancy.Namespaces("acme").Delete(ctx, "prod", 0))
		same(t, settings(), "[READWRITE/40408 READONLY/0 READONLY/0]")
		noError(t, tenancy.Tenants().Delete(ctx, "acme", 0))
		same(t, settings(), "[READWRITE/40408 READWRITE/40408 READONLY/0]")
		got(clients[0].RegisterSchema(ctx, "s", record("a"), -1, -1))(t)
	})
}
