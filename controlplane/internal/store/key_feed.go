// SPDX-License-Identifier: Apache-2.0

package store

import (
	"maps"
	"slices"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// KeysSince returns the API keys, roles and providers that changed after a head. If the head is zero, not part
// of the catalog's history or older than the journal, it returns all. The caller must not modify
// the slices in the result. With needProviders, it returns the providers in any case.
func (st *State) KeysSince(after Head, needProviders bool) brokerapi.KeyChanges {
	c := brokerapi.KeyChanges{Head: st.Head, Keys: map[string]brokerapi.Key{}, Roles: map[string]brokerapi.Role{}}
	var keys, roles []string
	var providersChanged bool
	from := st.Head.Version
	for _, d := range slices.Backward(st.journal) {
		if d.to <= after.Version {
			break
		}
		from = d.from
		keys = append(keys, d.keys...)
		roles = append(roles, d.roles...)
		providersChanged = providersChanged || d.providers
	}
	c.Full = after.Version == 0 || after.Version < from || !st.Knows(after)
	if c.Full {
		keys, roles = slices.Collect(maps.Keys(st.apiKeys)), nil
		for tenant, named := range st.Roles.all() {
			for name := range named {
				roles = append(roles, tenant+"/"+name)
			}
		}
	}
	for _, id := range keys {
		if k, ok := st.apiKeys[id]; ok {
			c.Keys[id] = brokerKey(k)
		} else {
			c.RemovedKeys = append(c.RemovedKeys, id)
		}
	}
	for _, role := range roles {
		tenant, name, _ := strings.Cut(role, "/")
		if r, ok := st.Roles.Of(tenant)[name]; ok {
			c.Roles[role] = brokerapi.Role{Grants: r.Spec.Grants, Source: r.Source}
		} else {
			c.RemovedRoles = append(c.RemovedRoles, role)
		}
	}
	c.SameProviders = !c.Full && !providersChanged && !needProviders
	if !c.SameProviders {
		c.Providers = st.brokerProviders()
	}
	return c
}

func brokerKey(k catalog.APIKey) brokerapi.Key {
	return brokerapi.Key{Hash: k.Hash, Tenant: k.Tenant, Name: k.Name, Grants: k.Grants, Roles: k.Roles, ExpiresAt: k.ExpiresAt, Logins: k.Logins}
}

func (st *State) brokerProviders() map[string]brokerapi.Provider {
	all := map[string]brokerapi.Provider{}
	for tenant, named := range st.Providers.all() {
		for name, p := range named {
			all[tenant+"/"+name] = brokerapi.Provider{Spec: p.Spec, Source: p.Source}
		}
	}
	return all
}

// ActiveProviders yields the providers by "tenant/name", except those that a restore brought back after their
// revocation.
func (st *State) ActiveProviders(yield func(string, control.ProviderSpec) bool) {
	for tenant, named := range st.Providers.all() {
		for name, p := range named {
			if !st.Revoked(p.Source) && !yield(tenant+"/"+name, p.Spec) {
				return
			}
		}
	}
}

// touchRow notes that a row of a table was written or removed.
func (d *delta) touchRow(kind, key string) {
	if reachesBrokers(kind) {
		d.access = append(d.access, rowID{kind, key})
	}
	d.providers = d.providers || kind == kindProvider
	if kind == kindRole {
		d.roles = append(d.roles, key)
	}
}
