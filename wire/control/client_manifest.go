// SPDX-License-Identifier: Apache-2.0

package control

import "margay.dev/wire/token"

// withEmptyLists returns the body of a request for m. Unlike m's own JSON, it has the lists that are empty but
// not nil, because only those remove a role's grants, or a provider's mappings or blocked users.
func withEmptyLists(m Manifest) any {
	type role struct {
		RoleSpec
		Grants []token.Grant `json:"grants,omitzero"`
	}
	type provider struct {
		ProviderSpec
		Mappings []RoleMapping `json:"mappings,omitzero"`
		Blocked  []string      `json:"blocked,omitzero"`
	}
	type tenant struct {
		TenantManifest
		Roles     []role     `json:"roles,omitempty"`
		Providers []provider `json:"providers,omitempty"`
	}
	tenants := make([]tenant, len(m.Tenants))
	for i, t := range m.Tenants {
		tenants[i].TenantManifest = t
		for _, r := range t.Roles {
			tenants[i].Roles = append(tenants[i].Roles, role{r, r.Grants})
		}
		for _, p := range t.Providers {
			tenants[i].Providers = append(tenants[i].Providers, provider{p, p.Mappings, p.Blocked})
		}
	}
	return map[string]any{"tenants": tenants}
}
