// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// KeysPath returns the [KeyChanges] for a [KeysRequest]. If there are none, the
// control plane holds the request for [PollWait]. Only brokers that accept Kafka logins send it.
const KeysPath = Prefix + "keys"

// KeysRequest describes the keys that a broker has.
type KeysRequest struct {
	Head

	// NeedProviders asks for all providers at once, even if nothing has changed.
	NeedProviders bool `json:"need_providers,omitempty"`
}

// KeyChanges is the difference between the API keys and roles of two versions of the catalog.
type KeyChanges struct {
	Head Head `json:"head"`
	// Full reports that Keys and Roles replace the receiver's state.
	Full bool `json:"full,omitempty"`
	// Keys holds the keys that were added or changed, by id.
	Keys map[string]Key `json:"keys,omitempty"`
	// Roles holds the roles that were added or changed, by "tenant/name".
	Roles        map[string]Role `json:"roles,omitempty"`
	RemovedKeys  []string        `json:"removed_keys,omitempty"`
	RemovedRoles []string        `json:"removed_roles,omitempty"`
	// Providers holds all OpenID Connect providers, by "tenant/name". It is nil with SameProviders.
	Providers map[string]Provider `json:"providers,omitzero"`
	// SameProviders reports that no provider has changed.
	SameProviders bool `json:"same_providers,omitempty"`
}

// Key can verify an API key, but does not contain it.
type Key struct {
	Hash      []byte        `json:"hash"` // SHA-256 of the whole key, but see [Logins.HashedTwice]
	Tenant    string        `json:"tenant"`
	Name      string        `json:"name"`
	Grants    []token.Grant `json:"grants,omitempty"`
	Roles     []string      `json:"roles,omitempty"`     // roles of the key's tenant
	ExpiresAt time.Time     `json:"expires_at,omitzero"` // zero: never
	Logins    Logins        `json:"logins,omitzero"`
}

// Role is the grants of a role.
type Role struct {
	Grants []token.Grant `json:"grants,omitempty"`
	// Source is the id that is revoked if the role is narrowed or deleted.
	Source string `json:"source"`
}

// Provider is an OpenID Connect provider.
type Provider struct {
	Spec control.ProviderSpec `json:"spec"`
	// Source is the id that is revoked if the provider is narrowed or deleted.
	Source string `json:"source"`
}
