// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"encoding/json"
	"maps"
	"path"
	"slices"
	"strings"
)

// A manifest replaces a role, a provider or a quota as a whole. One that states a single setting would
// therefore unblock a provider's users, or lift a quota's other limits. This file refuses that.

// jsonObject holds the fields of one resource.
type jsonObject map[string]json.RawMessage

// statedSettings holds the roles, providers and quotas of a manifest as they were written, by kind and full name.
type statedSettings map[[2]string]jsonObject

// readStated reads a manifest's JSON. Its decoded form cannot tell an empty setting from an omitted one.
func readStated(text []byte) (statedSettings, error) {
	type log struct {
		Name  string
		Quota jsonObject
	}
	var m struct {
		Tenants []struct {
			Name             string
			Quota            jsonObject
			Roles, Providers []jsonObject
			Namespaces       []struct {
				Name                    string
				Streams, Caches, Queues []log
			}
		}
	}
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, invalid("read the manifest: %w", err)
	}
	stated := statedSettings{}
	for _, t := range m.Tenants {
		stated[[2]string{"quota", t.Name}] = t.Quota
		for kind, resources := range map[string][]jsonObject{"role": t.Roles, "provider": t.Providers} {
			for _, r := range resources {
				stated[[2]string{kind, path.Join(t.Name, convert[string](r["name"]))}] = r
			}
		}
		for _, n := range t.Namespaces {
			for _, l := range slices.Concat(n.Streams, n.Caches, n.Queues) {
				stated[[2]string{"quota", path.Join(t.Name, n.Name, l.Name)}] = l.Quota
			}
		}
	}
	return stated, nil
}

// checkOmissions refuses the replacement of old by next if it changes a setting that the manifest omits.
func (p *plan) checkOmissions(kind, name string, old, next any) {
	stated := p.stated[[2]string{kind, name}]
	if len(stated) == 0 { // a quota of {} removes all limits, or else omissions are allowed
		return
	}
	before, after := convert[jsonObject](old), convert[jsonObject](next)
	lost := slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(field string) bool {
		return stated[field] != nil || string(before[field]) == string(after[field])
	})
	if len(lost) > 0 {
		p.check(invalid(`%s %s would lose its %s: state the value to keep, or remove it with [], 0 or "", or with a PUT`,
			kind, name, strings.Join(lost, ", ")))
	}
}
