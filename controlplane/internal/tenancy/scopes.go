// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"context"
	"path"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Scopes is the collection of tenants or of namespaces.
type Scopes = Collection[control.ScopeSpec, control.Scope]

func scopeName(s control.ScopeSpec) string { return s.Name }

func showScope(s control.ScopeSpec, r control.Revision) control.Scope {
	return control.Scope{ScopeSpec: s, Revision: r}
}

// Tenants returns the collection of tenants.
func (s *Service) Tenants() Scopes {
	return Scopes{
		service: s, kind: "tenant", name: scopeName, show: showScope, release: releaseTenant,
		table: func(st *store.State) store.Table[control.ScopeSpec] { return st.Tenants },
	}
}

func releaseTenant(tx *store.Tx, _, name string) error {
	if name == control.DefaultTenant {
		return code.New(code.Conflict, "the default tenant cannot be deleted")
	}
	namespaces, keys := len(tx.Namespaces.Of(name)), len(tx.KeyIDs(name))
	roles, providers := len(tx.Roles.Of(name)), len(tx.Providers.Of(name))
	if namespaces+keys+roles+providers > 0 {
		return code.New(code.Conflict, "tenant %s is in use: first delete its namespaces (%d), keys (%d), providers (%d) and roles (%d)",
			name, namespaces, keys, providers, roles)
	}
	for quota := range tx.Quotas.Of(name) {
		tx.Quotas.Remove(tx, name, quota)
	}
	return nil
}

// Namespaces returns the collection of namespaces.
func (s *Service) Namespaces() Scopes {
	return Scopes{
		service: s, kind: "namespace", name: scopeName, show: showScope, release: releaseNamespace,
		table: func(st *store.State) store.Table[control.ScopeSpec] { return st.Namespaces },
	}
}

func releaseNamespace(tx *store.Tx, tenant, name string) error {
	if tenant == control.DefaultTenant && name == control.DefaultNamespace {
		return code.New(code.Conflict, "the default tenant's default namespace cannot be deleted")
	}
	if n := tx.LogCount(tenant + "/" + name); n > 0 {
		return code.New(code.Conflict, "namespace %s/%s is in use: first delete its logs (%d)", tenant, name, n)
	}
	return nil
}

// Quota returns the quota of a log, or of a tenant if target has only that.
func (s *Service) Quota(ctx context.Context, target catalog.Name) (doc control.QuotaDocument, err error) {
	err = s.Store.View(ctx, func(st *store.State) error {
		doc = showQuota(quotaOf(st, target))
		return requireTarget(st, target)
	})
	return doc, err
}

// SetQuota replaces a quota; see [Service.Quota].
func (s *Service) SetQuota(ctx context.Context, target catalog.Name, cond Condition, q control.Quota) (doc control.QuotaDocument, err error) {
	if err := checkQuota(target, q); err != nil {
		return doc, err
	}
	err = s.change(ctx, func(tx *store.Tx) error {
		if err := requireTarget(tx.State, target); err != nil {
			return err
		}
		if err := cond(quotaOf(tx.State, target).ETag()); err != nil {
			return err
		}
		doc = showQuota(putQuota(tx, target, q))
		return nil
	})
	return doc, err
}

func requireTarget(st *store.State, target catalog.Name) error {
	if _, ok := st.Names[target]; !ok && target.Name != "" {
		return notFound("log", target.String())
	}
	return requireTenant(st, target.Tenant)
}

func checkQuota(target catalog.Name, q control.Quota) error {
	if target.Name != "" && (q.Logs != 0 || q.Connections != 0) {
		return invalid("quota of %s: logs and connections can be limited only for a tenant", target)
	}
	return nil
}

// quotaOf returns a stored quota, or an empty one at version 1.
func quotaOf(st *store.State, target catalog.Name) store.Record[control.Quota] {
	r := st.Quotas.Of(target.Tenant)[path.Join(target.Namespace, target.Name)]
	r.Version = max(r.Version, 1)
	return r
}

func putQuota(tx *store.Tx, target catalog.Name, q control.Quota) store.Record[control.Quota] {
	r := quotaOf(tx.State, target)
	r.Spec = q
	return tx.Quotas.Put(tx, target.Tenant, path.Join(target.Namespace, target.Name), r)
}

func showQuota(r store.Record[control.Quota]) control.QuotaDocument {
	return control.QuotaDocument{Quota: r.Spec, Revision: r.Revision}
}
