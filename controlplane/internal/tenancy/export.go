// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// Export returns the configuration of one tenant, or of all if only is empty.
func (s *Service) Export(ctx context.Context, only string) (m control.Manifest, err error) {
	var all []control.Log
	quotas := map[catalog.Name]*control.Quota{}
	err = s.Store.View(ctx, func(st *store.State) error {
		for _, t := range sortedSpecs(st.Tenants.Of("")) {
			if only == "" || t.Name == only {
				m.Tenants = append(m.Tenants, exportTenant(st, t.Name))
			}
		}
		for name, id := range st.Names {
			if only == "" || name.Tenant == only {
				all, quotas[name] = append(all, st.Logs[id].Log), exportQuota(st, name)
			}
		}
		return requireTenant(st, only)
	})
	// Converting many logs takes a while, so it happens outside the view.
	slices.SortFunc(all, func(a, b control.Log) int { return cmp.Compare(a.Name, b.Name) })
	lists := map[[3]string][]control.LogManifest{}
	for _, l := range all {
		key := [3]string{l.Tenant, l.Namespace, l.Preset}
		lists[key] = append(lists[key], control.LogManifest{LogSpec: exportedSpec(&l), Quota: quotas[catalog.NameOf(&l)]})
	}
	for _, t := range m.Tenants {
		for i := range t.Namespaces {
			n := &t.Namespaces[i]
			of := func(preset string) []control.LogManifest { return lists[[3]string{t.Name, n.Name, preset}] }
			n.Streams, n.Caches, n.Queues = of(control.PresetStream), of(control.PresetCache), of(control.PresetQueue)
		}
	}
	return m, err
}

// exportTenant returns a tenant without its logs.
func exportTenant(st *store.State, name string) control.TenantManifest {
	t := control.TenantManifest{
		Name: name, Quota: exportQuota(st, catalog.Name{Tenant: name}),
		Roles: sortedSpecs(st.Roles.Of(name)), Providers: sortedSpecs(st.Providers.Of(name)),
	}
	for _, n := range sortedSpecs(st.Namespaces.Of(name)) {
		t.Namespaces = append(t.Namespaces, control.NamespaceManifest{Name: n.Name})
	}
	return t
}

func exportQuota(st *store.State, target catalog.Name) *control.Quota {
	if q := quotaOf(st, target).Spec; q != (control.Quota{}) {
		return &q
	}
	return nil
}

func sortedSpecs[Spec any](records map[string]store.Record[Spec]) (specs []Spec) {
	for _, name := range slices.Sorted(maps.Keys(records)) {
		specs = append(specs, records[name].Spec)
	}
	return specs
}

// exportedSpec omits the defaults that depend on the number of brokers. Otherwise the export of a single
// node would cut the copies of a cluster's logs, and let their publishers ask for weaker acks.
func exportedSpec(l *control.Log) control.LogSpec {
	spec := l.Spec()
	switch {
	case l.Replicas == 1 && !l.OneCopy:
		spec.Replicas = nil
	case l.Replicas == control.DefaultReplicas: // the catalog does not record whether it was chosen
		spec.Replicas = nil
	}
	if l.Replicas == 1 && l.MinAck == control.AckNone {
		spec.MinAck = nil
	}
	return spec
}

// convert copies the fields that two API documents have in common.
func convert[To any](from any) (to To) {
	b, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(b, &to)
	}
	if err != nil {
		panic(err) // fields of the same name have the same type
	}
	return to
}
