// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"context"
	"crypto/rand"
	"path"
	"slices"
	"strings"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Collection is one kind of resource. For tenants themselves, the tenant argument is empty.
type Collection[Spec, Doc any] struct {
	service *Service
	kind    string
	table   func(*store.State) store.Table[Spec]
	name    func(Spec) string
	show    func(Spec, control.Revision) Doc

	// The rest is optional.

	// normalize validates a spec and returns it as it is stored.
	normalize func(tenant string, spec Spec, hasRole func(string) bool) (Spec, error)
	// covers reports whether next allows all that old did. It is set if tokens depend on the resource.
	covers func(next, old Spec) bool
	// admit checks the combined effect of storing normalized specs.
	admit func(st *store.State, tenant string, specs []Spec) error
	// release prepares a deletion. It fails if the resource is in use.
	release func(tx *store.Tx, tenant, name string) error
}

// NameOf returns the name in a spec.
func (c Collection[Spec, Doc]) NameOf(spec Spec) string { return c.name(spec) }

// List returns up to limit resources whose names follow after. Next is the last name, if more follow.
func (c Collection[Spec, Doc]) List(ctx context.Context, tenant, after string, limit int) (p control.Page[Doc], err error) {
	err = c.service.Store.View(ctx, func(st *store.State) error {
		p = page(c.table(st).Of(tenant), after, limit, c.document)
		return requireTenant(st, tenant)
	})
	return p, err
}

func page[V, Doc any](byName map[string]V, after string, limit int, show func(V) Doc) control.Page[Doc] {
	var names []string
	for name := range byName {
		if name > after {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	p := control.Page[Doc]{Items: []Doc{}}
	if len(names) > limit {
		names, p.Next = names[:limit], names[limit-1]
	}
	for _, name := range names {
		p.Items = append(p.Items, show(byName[name]))
	}
	return p
}

func (c Collection[Spec, Doc]) document(r store.Record[Spec]) Doc { return c.show(r.Spec, r.Revision) }

// Get returns a resource.
func (c Collection[Spec, Doc]) Get(ctx context.Context, tenant, name string) (doc Doc, err error) {
	err = c.service.Store.View(ctx, func(st *store.State) error {
		r, err := c.find(st, tenant, name, unconditional)
		doc = c.document(r)
		return err
	})
	return doc, err
}

func unconditional(string) error { return nil }

func (c Collection[Spec, Doc]) find(st *store.State, tenant, name string, cond Condition) (store.Record[Spec], error) {
	r, ok := c.table(st).Of(tenant)[name]
	if !ok {
		return r, notFound(c.kind, path.Join(tenant, name))
	}
	return r, cond(r.ETag())
}

// Create creates a resource, or returns an identical one.
func (c Collection[Spec, Doc]) Create(ctx context.Context, tenant string, spec Spec) (doc Doc, err error) {
	create := func(tx *store.Tx) error {
		if err := requireTenant(tx.State, tenant); err != nil {
			return err
		}
		spec, err := c.validate(tenant, spec, storedRoles(tx.State, tenant))
		if err != nil {
			return err
		}
		old, exists := c.table(tx.State).Of(tenant)[c.name(spec)]
		if !exists || tx.Revoked(old.Source) { // a restore can bring back a revoked record
			doc = c.document(c.put(tx, tenant, spec))
			return c.table(tx.State).Admit(tenant, 1)
		}
		if fields := changedFields(old.Spec, spec); len(fields) > 0 {
			return code.New(code.AlreadyExists, "%s %s exists with other settings: %s", c.kind, c.name(spec), strings.Join(fields, "; "))
		}
		doc = c.document(old)
		return nil
	}
	err = c.service.Store.Transact(ctx, create)
	return doc, err
}

// Replace replaces a resource. If that takes a permission away, it revokes the dependent tokens.
func (c Collection[Spec, Doc]) Replace(ctx context.Context, tenant, name string, cond Condition, spec Spec) (doc Doc, err error) {
	if c.name(spec) != name {
		return doc, invalid("%s %s cannot be renamed to %.100q", c.kind, name, c.name(spec))
	}
	replace := func(tx *store.Tx) error {
		if _, err := c.find(tx.State, tenant, name, cond); err != nil {
			return err
		}
		spec, err := c.validate(tenant, spec, storedRoles(tx.State, tenant))
		if err == nil && c.admit != nil {
			err = c.admit(tx.State, tenant, []Spec{spec})
		}
		if err != nil {
			return err
		}
		doc = c.document(c.put(tx, tenant, spec))
		return nil
	}
	err = c.service.change(ctx, replace)
	return doc, err
}

// Delete deletes a resource that is not in use, and revokes the dependent tokens.
func (c Collection[Spec, Doc]) Delete(ctx context.Context, tenant, name string, cond Condition) error {
	return c.service.change(ctx, func(tx *store.Tx) error {
		r, err := c.find(tx.State, tenant, name, cond)
		if err == nil && c.release != nil {
			err = c.release(tx, tenant, name)
		}
		if err == nil {
			c.table(tx.State).Remove(tx, tenant, name)
			tx.Revoke(r.Source)
		}
		return err
	})
}

func (c Collection[Spec, Doc]) validate(tenant string, spec Spec, hasRole func(string) bool) (Spec, error) {
	if err := checkName(c.kind, c.name(spec)); err != nil || c.normalize == nil {
		return spec, err
	}
	normal, err := c.normalize(tenant, spec, hasRole)
	if err != nil {
		return spec, invalid("%s %s/%s: %w", c.kind, tenant, c.name(spec), err)
	}
	return normal, nil
}

func storedRoles(st *store.State, tenant string) func(string) bool {
	return func(role string) bool { return st.Roles.Has(tenant, role) }
}

func (c Collection[Spec, Doc]) put(tx *store.Tx, tenant string, spec Spec) store.Record[Spec] {
	table := c.table(tx.State)
	r, exists := table.Of(tenant)[c.name(spec)]
	if c.covers != nil && (!exists || tx.Revoked(r.Source) || !c.covers(spec, r.Spec)) {
		tx.Revoke(r.Source)
		r.Source = rand.Text()[:16]
	}
	r.Spec = spec
	return table.Put(tx, tenant, c.name(spec), r)
}
