// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestGrantOnAMissingNamespaceGetsAWarning(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.Namespaces("acme").Create(ctx, control.ScopeSpec{Name: "prod"}))
	spec := control.RoleSpec{Name: "r", Grants: grants("publish:prod/a", "read:*", "publish:prdo/a", "read:prdo/b", "read:*/c")}
	tenant := control.TenantManifest{
		Name: "acme", Namespaces: []control.NamespaceManifest{{Name: "new"}},
		Roles: []control.RoleSpec{{Name: "other", Grants: grants("read:new/a", "read:prdo/a", "read:prod/a")}},
	}
	for what, warnings := range map[string][]string{
		"a new role":      value(s.Roles("acme").Create(ctx, spec)).Warnings,
		"a replaced role": value(s.Roles("acme").Replace(ctx, "r", 0, spec)).Warnings,
		"a key":           value(s.Keys("acme").Create(ctx, control.APIKeySpec{Name: "k", Grants: spec.Grants})).Warnings,
		"a dry run":       value(s.Diff(ctx, control.Manifest{Tenants: []control.TenantManifest{tenant}})).Warnings,
	} {
		if len(warnings) != 1 || !strings.Contains(warnings[0], "the namespace acme/prdo") {
			t.Errorf("%s has the warnings %q", what, warnings)
		}
	}
}
