// SPDX-License-Identifier: Apache-2.0

package store

import (
	"maps"
	"slices"
	"strings"

	"margay.dev/wire/control/brokerapi"
)

// KeysSince returns the API keys and roles that changed after a head. If the head is zero, not part
// of the catalog's history or older than the journal, it returns all. The caller must not modify
// the slices in the result.
func (st *State) KeysSince(after Head) brokerapi.KeyChanges {
	c := brokerapi.KeyChanges{Head: st.Head, Keys: map[string]brokerapi.Key{}, Roles: map[string]brokerapi.Role{}}
	var keys, roles []string
	from := st.Head.Version
	for _, d := range slices.Backward(st.journal) {
		if d.to <= after.Version {
			break
		}
		from = d.from
		keys = append(keys, d.keys...)
		roles = append(roles, d.roles...)
	}
	c.Full = after.Version == 0 || after.Version < from || !st.Knows(after)
	if c.Full {
		keys, roles = slices.Collect(maps.Keys(st.apiKeys)), nil
		for tenant, named := range st.Roles.records {
			for name := range named {
				roles = append(roles, tenant+"/"+name)
			}
		}
	}
	for _, id := range keys {
		if k, ok := st.apiKeys[id]; ok {
			c.Keys[id] = brokerapi.Key{Hash: k.Hash, Tenant: k.Tenant, Name: k.Name, Grants: k.Grants, Roles: k.Roles, ExpiresAt: k.ExpiresAt}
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
	return c
}

// touchRow notes that a row of a table was written or removed.
func (d *delta) touchRow(kind, key string) {
	d.access = d.access || reachesBrokers(kind)
	if kind == kindRole {
		d.roles = append(d.roles, key)
	}
}
