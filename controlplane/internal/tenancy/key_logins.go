// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"fmt"

	"github.com/xdg-go/scram"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file gives API keys their SCRAM verifiers and certificate subjects.

// Update changes a key's logins, and revokes the tokens of those that it removes or replaces.
func (c Keys) Update(ctx context.Context, tenant, name string, cond Condition, update control.KeyUpdate) (doc control.APIKey, err error) {
	change, err := newLoginChange(tenant, name, update)
	if err != nil {
		return doc, err
	}
	err = c.service.change(ctx, func(tx *store.Tx) error {
		k, err := findKey(tx.State, tenant, name)
		if err != nil {
			return err
		}
		if err := cond(c.show(k).ETag()); err != nil {
			return err
		}
		before := k.Logins
		if err := change.apply(tx, &k); err != nil {
			return err
		}
		if k.Logins != before {
			k.Version = tx.NextVersion()
			tx.PutKey(k)
		}
		doc = c.show(k)
		return nil
	})
	return doc, err
}

// initialLogins returns the update that gives a new key its logins.
func initialLogins(want control.KeyLogins, secret string) control.KeyUpdate {
	update := control.KeyUpdate{SCRAM: &want.SCRAM, Subject: &want.Subject, SubjectNamespace: want.SubjectNamespace}
	if want.SCRAM {
		update.Secret = secret
	}
	return update
}

func showLogins(l brokerapi.Logins) control.KeyLogins {
	shown := control.KeyLogins{SCRAM: l.SCRAM != nil}
	if c := l.Certificate; c != nil {
		shown.Subject, shown.SubjectNamespace = c.Subject, c.Namespace
	}
	return shown
}

// loginChange is a valid update, with the work done that must not hold up a transaction.
type loginChange struct {
	control.KeyUpdate
	verifiers *brokerapi.SCRAM // nil unless the update adds them
}

func newLoginChange(tenant, name string, update control.KeyUpdate) (change loginChange, err error) {
	change.KeyUpdate = update
	addsSCRAM := update.SCRAM != nil && *update.SCRAM
	addsSubject := update.Subject != nil && *update.Subject != ""
	_, wellFormed := identity.KeyID(update.Secret)
	switch {
	case (addsSCRAM || addsSubject) && tenant == control.DefaultTenant && name == store.AdminKeyName:
		return change, invalid("key %s is not restored from backups, so it cannot have SCRAM or a subject: create another key", name)
	case addsSCRAM && !wellFormed:
		return change, invalid("key %s: SCRAM needs the key itself as the secret, which starts with %s", name, control.APIKeyPrefix)
	case !addsSCRAM && update.Secret != "":
		return change, invalid("key %s: a secret is only for adding SCRAM", name)
	case !addsSubject && update.SubjectNamespace != "":
		return change, invalid("key %s: a subject's namespace needs a subject", name)
	}
	if addsSubject {
		subject, err := brokerapi.ParseSubject(*update.Subject)
		if err != nil {
			return change, invalid("key %s: %w", name, err)
		}
		change.Subject = &subject
	}
	if addsSCRAM {
		change.verifiers, err = newVerifiers(brokerapi.SCRAMUser(tenant, name), update.Secret)
	}
	return change, err
}

func newLoginSource() string { return "login/" + rand.Text() }

func newVerifiers(user brokerapi.LoginName, secret string) (*brokerapi.SCRAM, error) {
	v := brokerapi.NewSCRAM(user)
	v.Source = newLoginSource()
	for keys, hash := range map[*brokerapi.SCRAMKeys]scram.HashGeneratorFcn{&v.SHA256: scram.SHA256, &v.SHA512: scram.SHA512} {
		client, err := hash.NewClientUnprepped("", secret, "") // SASLprep does not change an API key
		if err != nil {
			return nil, fmt.Errorf("derive SCRAM verifiers: %w", err)
		}
		derived, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(v.Salt), Iters: v.Iterations})
		if err != nil {
			return nil, fmt.Errorf("derive SCRAM verifiers: %w", err)
		}
		*keys = brokerapi.SCRAMKeys{Stored: derived.StoredKey, Server: derived.ServerKey}
	}
	return v, nil
}

// apply changes k, which the caller then stores.
func (c loginChange) apply(tx *store.Tx, k *catalog.APIKey) error {
	if err := c.applySCRAM(tx, k); err != nil {
		return err
	}
	return c.applySubject(tx, k)
}

func (c loginChange) applySCRAM(tx *store.Tx, k *catalog.APIKey) error {
	old := k.Logins.SCRAM
	switch {
	case c.SCRAM == nil:
	case !*c.SCRAM:
		if old != nil {
			tx.Revoke(old.Source)
		}
		k.Logins.SCRAM = nil
	case subtle.ConstantTimeCompare(k.Logins.Hash(c.Secret), k.Hash) != 1:
		return invalid("key %s: the secret is not that of this key", k.Name)
	case store.OnlyScrapes(k): // brokers know such a key by its plain hash
		return invalid("key %s grants only metrics, so it cannot log in with SCRAM", k.Name)
	case old == nil || tx.Revoked(old.Source): // a repeated request must not end connections
		k.Logins.SCRAM, k.Logins.HashedTwice = c.verifiers, true
		k.Hash = k.Logins.Hash(c.Secret)
	}
	return nil
}

func (c loginChange) applySubject(tx *store.Tx, k *catalog.APIKey) error {
	if c.Subject == nil {
		return nil
	}
	old := cmp.Or(k.Logins.Certificate, &brokerapi.Certificate{})
	if *c.Subject == "" {
		tx.Revoke(old.Source)
		k.Logins.Certificate = nil
		return nil
	}
	if holder, taken := tx.Key(tx.Login(brokerapi.CertificateUser(*c.Subject)).KeyID); taken && holder.ID != k.ID {
		return code.New(code.Conflict, "subject %s belongs to key %s/%s: remove it there first", *c.Subject, holder.Tenant, holder.Name)
	}
	grants, _ := tx.RoleGrants(k.Tenant, k.Roles)
	grants = append(grants, k.Grants...)
	tenant := control.SoleTenant(k.Tenant, grants)
	// A key may get its grants in its own tenant later.
	if ns := c.SubjectNamespace; ns != "" && !tx.Namespaces.Has(tenant, ns) && !tx.Namespaces.Has(k.Tenant, ns) {
		return invalid("key %s: tenant %s has no namespace %.100q", k.Name, tenant, ns)
	}
	namespace := cmp.Or(c.SubjectNamespace, old.Namespace, control.SoleNamespace(grants))
	if old.Subject == *c.Subject && old.Namespace == namespace && !tx.Revoked(old.Source) {
		return nil // a repeated request must not end connections
	}
	tx.Revoke(old.Source)
	k.Logins.Certificate = &brokerapi.Certificate{Source: newLoginSource(), Subject: *c.Subject, Namespace: namespace}
	return nil
}
