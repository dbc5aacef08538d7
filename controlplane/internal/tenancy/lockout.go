// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"slices"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// operates reports whether k would be a valid operator key after replacing some roles.
func (s *Service) operates(st *store.State, k *catalog.APIKey, replaced []control.RoleSpec) bool {
	claims := token.Claims{Grants: slices.Clone(k.Grants)}
	for _, role := range k.Roles {
		grants, _ := st.RoleGrants(k.Tenant, []string{role})
		if i := slices.IndexFunc(replaced, func(r control.RoleSpec) bool { return r.Name == role }); i >= 0 {
			grants = replaced[i].Grants
		}
		claims.Grants = append(claims.Grants, grants...)
	}
	return claims.Operator() && (k.ExpiresAt.IsZero() || s.Wall().Before(k.ExpiresAt))
}

// hasOperator reports whether an operator key would remain after revoking one key and replacing
// some roles.
func (s *Service) hasOperator(st *store.State, revoked string, replaced []control.RoleSpec) bool {
	for _, id := range st.KeyIDs(control.DefaultTenant) {
		if k, _ := st.Key(id); id != revoked && s.operates(st, &k, replaced) {
			return true
		}
	}
	return false
}

// admitRoles refuses role changes that would lock the operators out.
func (s *Service) admitRoles(st *store.State, tenant string, roles []control.RoleSpec) error {
	if tenant == control.DefaultTenant && !s.hasOperator(st, "", roles) && s.hasOperator(st, "", nil) {
		return code.New(code.Conflict, "the role change would leave no operator key: first create one with the grant *:%s", everything)
	}
	return nil
}
