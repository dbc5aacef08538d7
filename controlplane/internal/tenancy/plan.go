// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// maxProblems bounds the problems that one error lists.
	maxProblems = 20
	// maxResources bounds a manifest, because elections wait while it is compared with the catalog.
	maxResources = 20_000
)

// plan computes the steps from a state of the catalog to a manifest. It changes nothing.
type plan struct {
	service *Service
	state   *store.State
	options ApplyOptions
	brokers int // number of brokers that accept new shards

	seen     map[string]bool // kinds and full names in the manifest
	newLogs  int             // number of logs that the plan creates for the current tenant
	steps    []step
	problems []*code.Error
}

// step is one change. It has either write or, for a log, run.
type step struct {
	control.DiffEntry
	write func(*store.Tx)
	run   func(context.Context) error
}

func (s *step) tenant() string {
	tenant, _, _ := strings.Cut(s.Name, "/")
	return tenant
}

func (p *plan) diff() control.Diff {
	d, hash := control.Diff{Changes: []control.DiffEntry{}}, sha256.New()
	for _, s := range p.steps {
		d.Changes = append(d.Changes, s.DiffEntry)
		hash.Write(fmt.Appendf(nil, "%q", s.DiffEntry))
	}
	d.Digest = hex.EncodeToString(hash.Sum(nil)[:16])
	return d
}

// isWithin reports whether each step is one of the changes.
func (p *plan) isWithin(changes []control.DiffEntry) bool {
	listed := map[string]bool{}
	for _, c := range changes {
		listed[fmt.Sprintf("%q", c)] = true
	}
	return !slices.ContainsFunc(p.steps, func(s step) bool { return !listed[fmt.Sprintf("%q", s.DiffEntry)] })
}

// check notes err as a problem and reports whether it is nil.
func (p *plan) check(err error) bool {
	if err != nil && len(p.problems) < maxProblems {
		p.problems = append(p.problems, code.From(err))
	}
	return err == nil
}

func (p *plan) unique(kind, name string) bool {
	if p.seen[kind+" "+name] {
		return p.check(invalid("%s %.200s appears twice", kind, name))
	}
	p.seen[kind+" "+name] = true
	return true
}

// add appends a step, unless it would leave an existing resource as it is.
func (p *plan) add(exists bool, kind, name string, fields []string, s step) {
	s.DiffEntry = control.DiffEntry{Action: "create", Kind: kind, Name: name, Fields: fields}
	if exists {
		if s.Action = "update"; len(fields) == 0 {
			return
		}
	}
	if ofTenant := name == s.tenant(); (ofTenant || kind == "provider") && !p.options.Operator {
		p.check(code.New(code.PermissionDenied, "only operators may %s %s %s", s.Action, kind, name))
	}
	p.steps = append(p.steps, s)
}

func (p *plan) addManifest(m *control.Manifest) error {
	if n := countResources(m); n > maxResources {
		return code.New(code.TooLarge, "the manifest has %d resources, and the limit is %d: split it", n, maxResources)
	}
	for _, n := range p.state.Nodes {
		if !n.Draining {
			p.brokers++
		}
	}
	var tenants []control.ScopeSpec
	for _, t := range m.Tenants {
		if p.options.Tenant != "" && t.Name != p.options.Tenant {
			return invalid("the manifest names tenant %.100q, but the path names %s", t.Name, p.options.Tenant)
		}
		tenants = append(tenants, control.ScopeSpec{Name: t.Name})
	}
	p.service.Tenants().plan(p, "", tenants)
	for i := range m.Tenants {
		p.addTenant(&m.Tenants[i])
	}
	if len(p.problems) == 0 {
		return nil
	}
	var messages []string
	for _, e := range p.problems {
		messages = append(messages, e.Message)
	}
	return code.New(p.problems[0].Code, "%s", strings.Join(messages, "; ")).WithClass(code.ClassFatal)
}

func countResources(m *control.Manifest) (count int) {
	for _, t := range m.Tenants {
		count += 1 + len(t.Roles) + len(t.Providers)
		for _, n := range t.Namespaces {
			count += 1 + len(n.Streams) + len(n.Caches) + len(n.Queues)
		}
	}
	return count
}

func (p *plan) addTenant(t *control.TenantManifest) {
	target := catalog.Name{Tenant: t.Name}
	p.addQuota(target, t.Quota)
	p.service.Roles().plan(p, t.Name, t.Roles)
	p.service.Providers().plan(p, t.Name, t.Providers)
	var namespaces []control.ScopeSpec
	for _, n := range t.Namespaces {
		namespaces = append(namespaces, control.ScopeSpec{Name: n.Name})
	}
	p.service.Namespaces().plan(p, t.Name, namespaces)
	p.newLogs = 0
	for _, n := range t.Namespaces {
		p.addLogs(control.PresetStream, t.Name, n.Name, n.Streams)
		p.addLogs(control.PresetCache, t.Name, n.Name, n.Caches)
		p.addLogs(control.PresetQueue, t.Name, n.Name, n.Queues)
	}
	p.check(p.state.AdmitLogs(t.Name, p.newLogs, *cmp.Or(t.Quota, new(quotaOf(p.state, target).Spec))))
}

func (c Collection[Spec, Doc]) plan(p *plan, tenant string, specs []Spec) {
	hasRole := func(role string) bool { return p.seen["role "+tenant+"/"+role] || p.state.Roles.Has(tenant, role) }
	created := 0
	var valid []Spec
	for _, spec := range specs {
		spec, err := c.validate(tenant, spec, hasRole)
		name := path.Join(tenant, c.name(spec))
		if !p.unique(c.kind, name) || !p.check(err) {
			continue
		}
		valid = append(valid, spec)
		old, exists := c.table(p.state).Of(tenant)[c.name(spec)]
		var before any
		if exists = exists && !p.state.Revoked(old.Source); exists {
			before = old.Spec
		} else {
			created++
		}
		p.add(exists, c.kind, name, changedFields(before, spec), step{write: func(tx *store.Tx) { c.put(tx, tenant, spec) }})
	}
	if c.admit != nil {
		p.check(c.admit(p.state, tenant, valid))
	}
	if created > 0 {
		p.check(c.table(p.state).Admit(tenant, created))
	}
}

func (p *plan) addQuota(target catalog.Name, q *control.Quota) {
	if q != nil && p.check(checkQuota(target, *q)) {
		name, fields := path.Join(target.Tenant, target.Namespace, target.Name), changedFields(quotaOf(p.state, target).Spec, q)
		p.add(true, "quota", name, fields, step{write: func(tx *store.Tx) { putQuota(tx, target, *q) }})
	}
}

func (p *plan) addLogs(preset, tenant, namespace string, logs []control.LogManifest) {
	for _, l := range logs {
		name := catalog.Name{Tenant: tenant, Namespace: namespace, Name: l.Name}
		if !p.unique("log", name.String()) {
			continue
		}
		for _, problem := range p.addLog(preset, name, l.LogSpec) {
			p.check(invalid("%s %.200s: %s", preset, name, problem))
		}
		p.addQuota(name, l.Quota)
	}
}

func (p *plan) addLog(preset string, name catalog.Name, spec control.LogSpec) []control.Problem {
	id, exists := p.state.Names[name]
	if !exists {
		p.newLogs++
		p.add(false, preset, name.String(), changedFields(nil, spec), step{run: func(ctx context.Context) error {
			_, _, err := p.service.Logs.Create(ctx, preset, name.Tenant, name.Namespace, spec)
			return err
		}})
		if p.brokers == 0 {
			return []control.Problem{{Path: "replicas", Message: "no broker accepts new shards"}}
		}
		_, problems := spec.LogFor(preset, name.Tenant, name.Namespace, p.brokers)
		return append(problems, logs.ConfigProblems(spec.KafkaConfigs)...)
	}
	old := p.state.Logs[id].Log
	if old.Preset != preset {
		return []control.Problem{{Path: "name", Message: "it belongs to a " + old.Preset}}
	}
	next, patch := old, convert[control.LogPatch](spec)
	if patch.Shards != nil && old.HadShards(*patch.Shards) {
		patch.Shards = nil // a manifest from before an addition stays valid
	}
	if !old.Importing() {
		patch.ImportSource = nil // a manifest from before the cut-over stays valid
	}
	patch.MoveKeys = p.options.MoveKeys
	if old.FirstShards == 1 && spec.Shards != nil && *spec.Shards == 1 {
		patch.Partitioner = nil // a manifest from before an addition stays valid, although the hash may have changed with it
	}
	problems := append(patch.ApplyFor(&next, p.brokers), logs.ConfigProblems(patch.KafkaConfigs)...)
	if next != old && len(problems) == 0 && p.check(p.state.CheckLogFormat(&next)) {
		p.add(true, preset, name.String(), changedFields(old.Spec(), next.Spec()), step{run: func(ctx context.Context) error {
			_, err := p.service.Logs.Update(ctx, preset, name, old.Version, patch)
			return err
		}})
	}
	return problems
}

// changedFields describes the differences between two documents. If old is nil, it lists next.
func changedFields(old, next any) (fields []string) {
	before, after := convert[map[string]json.RawMessage](old), convert[map[string]json.RawMessage](next)
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch from, to := cmp.Or(string(before[name]), "none"), cmp.Or(string(after[name]), "none"); {
		case name == "name" || from == to:
		case old == nil:
			fields = append(fields, name+": "+to)
		default:
			fields = append(fields, name+": "+from+" -> "+to)
		}
	}
	return fields
}
