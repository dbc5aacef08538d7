// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	everything = "*/*/*"
	// maxGrantBytes bounds the JSON of a role's or a key's grants, so that they fit in a token.
	maxGrantBytes = 4 << 10
)

// Roles returns the collection of roles.
func (s *Service) Roles() Collection[control.RoleSpec, control.Role] {
	return Collection[control.RoleSpec, control.Role]{
		service: s, kind: "role", release: releaseRole, covers: roleCovers, admit: s.admitRoles,
		table: func(st *store.State) store.Table[control.RoleSpec] { return st.Roles },
		name:  func(r control.RoleSpec) string { return r.Name },
		show: func(r control.RoleSpec, rev control.Revision) control.Role {
			return control.Role{RoleSpec: r, Revision: rev}
		},
		normalize: func(tenant string, r control.RoleSpec, _ func(string) bool) (_ control.RoleSpec, err error) {
			r.Grants, err = qualifyAll(tenant, r.Grants)
			return r, err
		},
	}
}

func releaseRole(tx *store.Tx, tenant, role string) error {
	for name, id := range tx.KeyIDs(tenant) {
		if k, _ := tx.Key(id); slices.Contains(k.Roles, role) {
			return code.New(code.Conflict, "role %s is in use by key %s", role, name)
		}
	}
	for name, p := range tx.Providers.Of(tenant) {
		if slices.ContainsFunc(p.Spec.Mappings, func(m control.RoleMapping) bool { return m.Role == role }) {
			return code.New(code.Conflict, "role %s is in use by provider %s", role, name)
		}
	}
	return nil
}

// roleCovers is conservative: it recognizes only added grants and added actions.
func roleCovers(next, old control.RoleSpec) bool {
	for _, o := range old.Grants {
		kept := slices.ContainsFunc(next.Grants, func(n token.Grant) bool {
			return n.Resource == o.Resource && subset(o.Actions, n.Actions) &&
				slices.Equal(n.Keys, o.Keys) && slices.Equal(n.Except, o.Except)
		})
		if !kept {
			return false
		}
	}
	return true
}

func subset[T comparable](some, all []T) bool {
	set := make(map[T]bool, len(all))
	for _, v := range all {
		set[v] = true
	}
	return !slices.ContainsFunc(some, func(v T) bool { return !set[v] })
}

// qualifyAll validates a tenant's grants and returns them with resources of three levels.
func qualifyAll(tenant string, grants []token.Grant) (qualified []token.Grant, err error) {
	for _, g := range grants {
		if err := qualify(tenant, &g); err != nil {
			return nil, fmt.Errorf("grant %.200q: %w", token.FormatGrant(g), err)
		}
		if err := g.Validate(); err != nil {
			return nil, err
		}
		qualified = append(qualified, g)
	}
	return qualified, checkSize(qualified)
}

func qualify(tenant string, g *token.Grant) error {
	switch slashes := strings.Count(g.Resource, "/"); {
	case g.Resource == "*" && slices.Equal(g.Actions, []token.Action{token.Metrics}),
		g.Resource == "*" && slices.Equal(g.Actions, []token.Action{token.Backup}):
		g.Resource = everything
	case g.Resource == "*":
		g.Resource = tenant + "/*/*"
	case slashes == 0:
		g.Resource = control.FullName(tenant, control.DefaultNamespace, g.Resource)
	case slashes == 1:
		g.Resource = tenant + "/" + g.Resource
	}
	if err := qualifyName(g); err != nil {
		return err
	}
	for _, p := range slices.Concat(g.Keys, g.Except) {
		if strings.ContainsAny(strings.ReplaceAll(p, token.IDPlaceholder, ""), "{}") {
			return fmt.Errorf("the only placeholder is %s", token.IDPlaceholder)
		}
	}
	switch {
	case g.Keys != nil && len(g.Keys) == 0:
		return errors.New("the list of keys is empty: omit it to allow all keys")
	case tenant != control.DefaultTenant && !strings.HasPrefix(g.Resource, tenant+"/"):
		return fmt.Errorf("the resource is outside tenant %s: only the default tenant can grant access to other tenants", tenant)
	case slices.Contains(g.Actions, token.Admin) && !strings.HasSuffix(g.Resource, "/*/*"):
		return errors.New("admin applies to a whole tenant: use the resource *")
	case slices.Contains(g.Actions, token.Metrics) && g.Resource != everything:
		return errors.New("metrics cover all tenants: use the resource " + everything)
	case slices.Contains(g.Actions, token.Backup) && g.Resource != everything:
		return errors.New("a backup covers all tenants: use the resource " + everything)
	}
	return nil
}

// qualifyName checks the levels of a resource. It replaces a Kafka topic's real name with that of
// its log, which brokers of every release can match.
func qualifyName(g *token.Grant) error {
	given := control.RealName(g.Resource, g.KafkaName)
	g.Resource, g.KafkaName = control.StoredName(given), ""
	if g.Resource != given {
		g.KafkaName = path.Base(given)
	}
	levels := strings.Split(g.Resource, "/")
	for i, level := range levels {
		prefix, isPrefix := strings.CutSuffix(level, "*")
		if i == len(levels)-1 && isPrefix && control.ValidKafkaName(prefix) {
			continue
		}
		if level != "*" && !control.ValidName(level) {
			return fmt.Errorf("%.100q is neither * nor a name: %s; only a log may be given by a prefix, such as shop-*", level, control.NameRule)
		}
	}
	return nil
}

func checkSize(grants []token.Grant) error {
	b, err := json.Marshal(grants)
	if len(b) > maxGrantBytes {
		return fmt.Errorf("the grants take %d bytes, and the limit is %d: use wildcards", len(b), maxGrantBytes)
	}
	return err
}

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
