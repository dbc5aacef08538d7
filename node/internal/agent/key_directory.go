// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"crypto/subtle"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// keyDirectory is the broker's copy of the hashed API keys, the roles and the providers. It is safe for concurrent use.
type keyDirectory struct {
	received chan struct{} // signalled by each response of the control plane
	idTokens identity.IDTokens

	mu        sync.Mutex
	head      brokerapi.Head
	keys      map[string]brokerapi.Key
	roles     map[string]brokerapi.Role
	providers map[string]brokerapi.Provider // nil if unknown; replaced, and never modified
	logins    brokerapi.LoginIndex          // index of keys
	edits     uint64                        // counts the changes of keys, roles and providers
	unsaved   backlog
	confirmed time.Time // when the copy was last known to be current; zero if there is none
}

func newKeyDirectory() *keyDirectory {
	return &keyDirectory{received: make(chan struct{}, 1), keys: map[string]brokerapi.Key{}, roles: map[string]brokerapi.Role{}, logins: brokerapi.LoginIndex{}}
}

func (d *keyDirectory) request() brokerapi.KeysRequest {
	d.mu.Lock()
	defer d.mu.Unlock()
	return brokerapi.KeysRequest{Head: d.head, NeedProviders: d.providers == nil}
}

// apply applies the changes since base, unless another instance has delivered some first.
func (d *keyDirectory) apply(base brokerapi.Head, c *brokerapi.KeyChanges, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.head != base {
		return
	}
	if c.Full {
		clear(d.keys)
		clear(d.roles)
		clear(d.logins)
	}
	for id, k := range c.Keys {
		d.logins.Replace(id, d.keys[id], k)
	}
	for _, id := range c.RemovedKeys {
		d.logins.Replace(id, d.keys[id], brokerapi.Key{})
	}
	providersChanged := c.Full || c.Providers != nil
	if providersChanged {
		d.providers = c.Providers
	}
	keysChanged := merge(d.keys, c.Keys, c.RemovedKeys)
	rolesChanged := merge(d.roles, c.Roles, c.RemovedRoles)
	if c.Full || keysChanged || rolesChanged || providersChanged {
		d.edits++
		d.unsaved.add(c, c.Full)
	}
	d.head, d.confirmed = c.Head, at
	wait.Signal(d.received)
}

// merge reports whether it changed the map. The catalog also rewrites a key to record its last use,
// which must not cause a save.
func merge[V any](into, put map[string]V, removed []string) (changed bool) {
	for id, v := range put {
		if old, ok := into[id]; !ok || !reflect.DeepEqual(old, v) {
			into[id], changed = v, true
		}
	}
	for _, id := range removed {
		delete(into, id)
	}
	return changed || len(removed) > 0
}

// state returns the number of edits and the time of the last confirmation.
func (d *keyDirectory) state() (edits uint64, confirmed time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.edits, d.confirmed
}

// takeUnsaved returns the edits since the last call of it or of [keyDirectory.takeWhole].
func (d *keyDirectory) takeUnsaved() backlog {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.unsaved.take()
}

// takeWhole returns the directory for a save. It drops the unsaved edits, which the result includes.
func (d *keyDirectory) takeWhole() brokerapi.KeyChanges {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unsaved.take()
	return brokerapi.KeyChanges{Head: d.head, Full: true, Keys: maps.Clone(d.keys), Roles: maps.Clone(d.roles), Providers: d.providers}
}

// claims returns the claims that the control plane would put in the key's token, with the key's own
// expiry. It reports false alike for an unknown id, a wrong secret and a revoked key.
func (d *keyDirectory) claims(apiKey string, access *brokerapi.Access) (token.Claims, bool) {
	id, _ := identity.KeyID(apiKey)
	d.mu.Lock()
	defer d.mu.Unlock()
	k := d.keys[id]
	if subtle.ConstantTimeCompare(k.Logins.Hash(apiKey), k.Hash) != 1 {
		return token.Claims{}, false
	}
	return d.withRoles(ownClaims(id, k), k.Roles, access)
}

// login returns a login and the claims of its token, or zero values if it is unknown or revoked.
func (d *keyDirectory) login(name brokerapi.LoginName, access *brokerapi.Access) (brokerapi.Login, token.Claims) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.logins[name]
	k := d.keys[l.KeyID]
	c := ownClaims(l.KeyID, k)
	c.Sources = []string{l.Source}
	c, valid := d.withRoles(c, k.Roles, access)
	if !valid || !l.Exists() {
		return brokerapi.Login{}, token.Claims{}
	}
	return l, c
}

func (d *keyDirectory) provider(tenant, name string) (brokerapi.Provider, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, ok := d.providers[tenant+"/"+name]
	return p, ok
}

// activeProviders returns the providers that are not revoked, by "tenant/name".
func (d *keyDirectory) activeProviders(access *brokerapi.Access) iter.Seq2[string, control.ProviderSpec] {
	d.mu.Lock()
	providers := d.providers
	d.mu.Unlock()
	return func(yield func(string, control.ProviderSpec) bool) {
		for name, p := range providers {
			if !access.Revokes(&token.Claims{Subject: p.Source}) && !yield(name, p.Spec) {
				return
			}
		}
	}
}

// userClaims completes the claims of a provider's user.
func (d *keyDirectory) userClaims(user token.Claims, roles []string, access *brokerapi.Access) (token.Claims, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.withRoles(user, roles, access)
}

func ownClaims(id string, k brokerapi.Key) token.Claims {
	return token.Claims{Subject: "key/" + id, Name: k.Name, Tenant: k.Tenant, Grants: k.Grants, ExpiresAt: k.ExpiresAt}
}

// withRoles adds the grants of roles to claims, unless the claims are revoked. The caller holds mu.
func (d *keyDirectory) withRoles(c token.Claims, roles []string, access *brokerapi.Access) (token.Claims, bool) {
	// The catalog may be more recent than the directory, so its revocations come first.
	if access.Revokes(&c) {
		return token.Claims{}, false
	}
	for _, name := range roles {
		if r, ok := d.roles[c.Tenant+"/"+name]; ok && !access.Revokes(&token.Claims{Subject: r.Source}) {
			c.Grants = slices.Concat(c.Grants, r.Grants)
			c.Sources = append(c.Sources, r.Source)
		}
	}
	var err error
	c.Grants, err = token.Bind(c.Grants, c.Name)
	return c, err == nil
}
