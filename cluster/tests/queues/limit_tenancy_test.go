// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"fmt"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func tenancyLimits() []limitCase {
	applyRoles := func(w *world, n int) error { return w.tryApply(numberedRoles(n)...) }
	return []limitCase{
		boundary("maxResources", code.TooLarge, "20000", 20_000, 1, applyRoles), // the tenant counts too
		boundary("maxManifest", code.TooLarge, "8388608", 8<<20, 1, func(w *world, n int) error {
			w.skipIfShort()
			return w.tryApply(control.RoleSpec{Name: strings.Repeat("r", n)})
		}),
		boundary("maxGrantBytes", code.BadRequest, "4096", 100, 50, func(w *world, n int) error {
			role := control.RoleSpec{Name: "r"}
			for i := range n {
				grant := token.Grant{Actions: []token.Action{token.Publish}, Resource: fmt.Sprint("prod/s", i)}
				role.Grants = append(role.Grants, grant)
			}
			return w.tryApply(role)
		}),
		boundary("maxKeyRoles", code.BadRequest, "32 roles", 33, 32, func(w *world, n int) error {
			w.must(applyRoles(w, n))
			key := control.APIKeySpec{Name: "k"}
			for _, role := range numberedRoles(n) {
				key.Roles = append(key.Roles, role.Name)
			}
			return errOf(w.n.API().Tenancy().Keys("acme").Create(w.promptly(), key))
		}),
		{"maxRecords", code.TooMany, "10000 roles", nil, func(w *world) (error, error) {
			w.skipIfShort()
			w.must(applyRoles(w, 10_000))
			roles, extra := w.n.API().Tenancy().Roles("acme"), control.RoleSpec{Name: "extra"}
			refused := errOf(roles.Create(w.promptly(), extra))
			w.must(roles.Delete(w.promptly(), "r0", 0))
			return refused, errOf(roles.Create(w.promptly(), extra))
		}},
		{"maxSigningKeys", code.TooMany, "32 signing keys", nil, func(w *world) (error, error) {
			api := w.n.API().Tenancy()
			var last string
			for range 31 { // a node starts with one
				key, err := api.RotateSigningKey(w.promptly(), control.Rotation{})
				w.must(err)
				last = key.ID
			}
			refused := errOf(api.RotateSigningKey(w.promptly(), control.Rotation{}))
			w.must(api.RevokeSigningKey(w.promptly(), last))
			return refused, errOf(api.RotateSigningKey(w.promptly(), control.Rotation{}))
		}},
	}
}

func numberedRoles(n int) []control.RoleSpec {
	roles := make([]control.RoleSpec, n)
	for i := range roles {
		roles[i].Name = fmt.Sprint("r", i)
	}
	return roles
}

// tryApply applies a manifest that gives the roles to the tenant acme.
func (w *world) tryApply(roles ...control.RoleSpec) error {
	m := control.Manifest{Tenants: []control.TenantManifest{{Name: "acme", Roles: roles}}}
	return errOf(w.n.API().Tenancy().Apply(w.promptly(), m, ""))
}
