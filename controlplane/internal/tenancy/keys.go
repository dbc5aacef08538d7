// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	defaultKeyLife = 365 * 24 * time.Hour
	maxKeys        = 250_000 // most keys of one tenant
	maxKeyRoles    = 32
)

// Keys is the collection of API keys. Its methods are like those of [Collection].
type Keys struct{ service *Service }

// Keys returns the collection of API keys.
func (s *Service) Keys() Keys { return Keys{s} }

// NameOf returns the name in a spec.
func (Keys) NameOf(spec control.APIKeySpec) string { return spec.Name }

// Create creates a key. Only this result contains the secret.
func (c Keys) Create(ctx context.Context, tenant string, spec control.APIKeySpec) (doc control.APIKey, err error) {
	if err := checkName("key", spec.Name); err != nil {
		return doc, err
	}
	grants, err := qualifyAll(tenant, spec.Grants)
	if err != nil {
		return doc, invalid("key %s: %w", spec.Name, err)
	}
	plain, k := identity.NewAPIKey(spec.Name, tenant, grants, c.service.Wall().UTC())
	k.Roles = slices.Compact(slices.Sorted(slices.Values(spec.Roles)))
	if spec.ExpiresIn == nil {
		k.ExpiresAt = k.CreatedAt.Add(defaultKeyLife)
	} else if *spec.ExpiresIn != 0 {
		k.ExpiresAt = k.CreatedAt.Add(time.Duration(*spec.ExpiresIn))
	}
	logins, err := newLoginChange(tenant, spec.Name, initialLogins(spec.KeyLogins, plain))
	if err != nil {
		return doc, err
	}
	bare := k
	err = c.service.change(ctx, func(tx *store.Tx) error {
		k = bare // the transaction may run again
		if err := requireTenant(tx.State, tenant); err != nil {
			return err
		}
		if err := checkRoles(tx.State, &k); err != nil {
			return invalid("key %s: %w", k.Name, err)
		}
		if len(tx.KeyIDs(tenant)) >= maxKeys {
			return code.New(code.TooMany, "a tenant can have at most %d keys", maxKeys).WithClass(code.ClassFatal)
		}
		if tx.KeyIDs(tenant)[k.Name] != "" { // a refused request must not raise the format version
			return catalog.ErrExists
		}
		if err := logins.apply(tx, &k); err != nil {
			return err
		}
		k.Version = tx.NextVersion()
		return tx.AddKey(k, false)
	})
	if errors.Is(err, catalog.ErrExists) {
		err = code.New(code.AlreadyExists, "key %s/%s exists, and its secret cannot be shown again: revoke it first", tenant, k.Name)
	}
	if err != nil {
		return doc, err
	}
	doc = c.show(k)
	doc.Secret = plain
	return doc, nil
}

func checkRoles(st *store.State, k *catalog.APIKey) error {
	if len(k.Roles) > maxKeyRoles {
		return fmt.Errorf("a key can have at most %d roles", maxKeyRoles)
	}
	for _, role := range k.Roles {
		if !st.Roles.Has(k.Tenant, role) {
			return fmt.Errorf("role %.100q does not exist", role)
		}
	}
	grants, _ := st.RoleGrants(k.Tenant, k.Roles)
	bound, err := token.Bind(append(grants, k.Grants...), k.Name)
	for i := 0; i < len(bound) && err == nil; i++ {
		err = bound[i].Validate() // the name may have made a pattern too long
	}
	return errors.Join(err, checkSize(bound))
}

func (c Keys) show(k catalog.APIKey) control.APIKey {
	grants := slices.Clone(k.Grants)
	for i := range grants {
		if grants[i].Resource == token.AllResources { // in a request, "*" would mean one tenant
			grants[i].Resource = everything
		}
	}
	return control.APIKey{
		Name: k.Name, ID: k.ID, Grants: grants, Roles: k.Roles, ExpiresAt: k.ExpiresAt,
		KeyLogins:  showLogins(k.Logins),
		LastUsedAt: c.service.backlog.lastUse(&k),
		CreatedAt:  k.CreatedAt, Version: max(k.Version, 1),
	}
}

// List returns a page of keys.
func (c Keys) List(ctx context.Context, tenant, after string, limit int) (p control.Page[control.APIKey], err error) {
	err = c.service.Store.View(ctx, func(st *store.State) error {
		p = page(st.KeyIDs(tenant), after, limit, func(id string) control.APIKey {
			k, _ := st.Key(id)
			return c.show(k)
		})
		return requireTenant(st, tenant)
	})
	return p, err
}

// Get returns a key without its secret.
func (c Keys) Get(ctx context.Context, tenant, name string) (doc control.APIKey, err error) {
	err = c.service.Store.View(ctx, func(st *store.State) error {
		k, err := findKey(st, tenant, name)
		doc = c.show(k)
		return err
	})
	return doc, err
}

func findKey(st *store.State, tenant, name string) (catalog.APIKey, error) {
	k, ok := st.Key(st.KeyIDs(tenant)[name])
	if !ok {
		return k, notFound("key", tenant+"/"+name)
	}
	return k, nil
}

// Delete revokes a key and its tokens. It refuses to lock the operators out.
func (c Keys) Delete(ctx context.Context, tenant, name string, cond Condition) error {
	return c.service.change(ctx, func(tx *store.Tx) error {
		k, err := findKey(tx.State, tenant, name)
		if err != nil {
			return err
		}
		if err := cond(c.show(k).ETag()); err != nil {
			return err
		}
		if c.service.operates(tx.State, &k, nil) && !c.service.hasOperator(tx.State, k.ID, nil) {
			return code.New(code.Conflict, "key %s is the last operator key: first create another with the grant *:%s", name, everything)
		}
		tx.Revoke(k.Subject())
		return nil
	})
}

const (
	// expiryNotice is how long before a key's expiry the status warns of it.
	expiryNotice = 14 * 24 * time.Hour
	// maxExpiringKeys bounds the keys that the status names. A fleet's keys expire together.
	maxExpiringKeys = 5
)

// ExpiryWarnings names the API keys that expire soonest, and counts the others that expire soon. It uses the
// cached catalog, so that it works while the database is down.
func (s *Service) ExpiryWarnings() (warnings []control.StatusWarning) {
	now := s.Wall()
	var soonest []catalog.APIKey
	var count int
	s.Store.Cached(func(st *store.State) {
		for k := range st.Keys() {
			// A key that never expires has the zero time. An expired key would warn until someone revokes it.
			if !k.ExpiresAt.After(now) || k.ExpiresAt.Sub(now) > expiryNotice {
				continue
			}
			count++
			if at, _ := slices.BinarySearchFunc(soonest, k, compareExpiry); at < maxExpiringKeys {
				soonest = slices.Insert(soonest, at, k)[:min(count, maxExpiringKeys)]
			}
		}
	})
	warn := func(format string, args ...any) {
		warnings = append(warnings, control.StatusWarning{Name: control.WarningKeyExpiry, Reason: fmt.Sprintf(format, args...)})
	}
	for _, k := range soonest {
		warn("key %s/%s expires at %s: give its clients a new key", k.Tenant, k.Name, k.ExpiresAt.UTC().Format(time.RFC3339))
	}
	if count > len(soonest) {
		warn("%d keys in all expire within %s: see `margay key list`", count, control.Duration(expiryNotice))
	}
	return warnings
}

func compareExpiry(a, b catalog.APIKey) int {
	return cmp.Or(a.ExpiresAt.Compare(b.ExpiresAt), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name))
}
