// SPDX-License-Identifier: Apache-2.0

// Package catalog defines the data that the control plane stores and the interfaces of a store.
// Implementations must pass package catalogtest.
//
// Every change is one transaction. It is durable when the call returns, and raises the catalog's
// version by one. A method that fails has changed nothing, unless its error wraps [ErrUncertain].
//
// This package is not an API: it changes freely between releases.
package catalog

import (
	"context"
	"errors"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Errors that callers can test for.
var (
	ErrNotFound  = errors.New("not found")
	ErrExists    = errors.New("already exists")
	ErrVersion   = errors.New("was modified concurrently")
	ErrForeign   = errors.New("belongs to another")
	ErrNewer     = errors.New("written by a newer version")
	ErrLocked    = errors.New("in use by another process")
	ErrClosed    = errors.New("closed")
	ErrUncertain = errors.New("the change may or may not have been stored")
	ErrDamaged   = errors.New("damaged")
	// ErrUnavailable means that the database is unreachable or read-only, or that joined nodes have no
	// majority. Nothing was changed.
	ErrUnavailable = errors.New("the catalog is unavailable")
)

// Name is the full name of a log.
type Name struct{ Tenant, Namespace, Name string }

// String returns the name as users write it.
func (n Name) String() string { return control.FullName(n.Tenant, n.Namespace, n.Name) }

// NameOf returns the full name of a log.
func NameOf(l *control.Log) Name { return Name{l.Tenant, l.Namespace, l.Name} }

// Store is a whole catalog.
type Store interface {
	Logs
	Feed
	Credentials
	// Close makes pending calls of Wait return [ErrClosed]. It is idempotent.
	Close() error
}

// Logs stores the logs of all tenants.
type Logs interface {
	// Create stores a log, which must have an id, and assigns every shard to leader at generation
	// 0. If the name is taken, it returns the existing log and [ErrExists].
	Create(ctx context.Context, l control.Log, leader string) (control.Log, error)
	// Log returns the log with the name, or [ErrNotFound].
	Log(ctx context.Context, n Name) (control.Log, error)
	// List returns up to limit of the selected logs whose full names sort after the given one.
	List(ctx context.Context, q Query, after string, limit int) ([]control.Log, error)
	// Update calls change on the log and stores the result. If version is neither zero nor the
	// log's, it returns ErrVersion. If change fails, the log is untouched. change may run more than
	// once. If it changes nothing, the version stays.
	Update(ctx context.Context, n Name, version uint64, change func(*control.Log) error) (control.Log, error)
	// Delete frees the log's name and removes its assignments. It checks version as Update does. If
	// allow is not nil and returns an error for the log, Delete returns that error. The log stays
	// in snapshots, marked as deleted, until Forget removes it.
	Delete(ctx context.Context, n Name, version uint64, allow func(*control.Log) error) error
	// Forget removes deleted logs whose data is gone from every broker. It ignores unknown ids and
	// those of logs that are not deleted.
	Forget(ctx context.Context, ids ...batch.LogID) error
}

// Feed is the part of the catalog that brokers use.
type Feed interface {
	// Snapshot returns the state at the latest version.
	Snapshot(ctx context.Context) (brokerapi.Snapshot, error)
	// Wait returns the latest version once it is above after. If after is in the future, the
	// catalog was restored, and Wait returns ErrVersion at once.
	Wait(ctx context.Context, after uint64) (uint64, error)
	// Lead increments the generation of each shard in refs that is assigned to the node, in one
	// transaction. It returns those assignments in the order of refs, without duplicates. It omits
	// shards that are assigned to another node or no longer exist.
	Lead(ctx context.Context, node string, refs []control.ShardRef) ([]brokerapi.Assignment, error)
	// SetNode stores a node's address.
	SetNode(ctx context.Context, n brokerapi.Node) error
	// Bind stores the name of the catalog's cluster. If the catalog is bound to another cluster, it
	// returns [ErrForeign].
	Bind(ctx context.Context, cluster string) error
	// Cluster returns the name that the catalog is bound to, or "" if there is none.
	Cluster(ctx context.Context) (string, error)
}

// Credentials is the part of the catalog from which tokens are issued and verified.
type Credentials interface {
	// AddAPIKey stores a key under an id and a name. If the id is taken, or the name is taken in the
	// key's tenant, it returns ErrExists. With replace, it revokes the key of that name instead.
	AddAPIKey(ctx context.Context, k APIKey, replace bool) error
	// APIKey returns the key with the id, or [ErrNotFound].
	APIKey(ctx context.Context, id string) (APIKey, error)
	// AddSigningKey stores a key that signs tokens. If its id is taken, it returns [ErrExists].
	AddSigningKey(ctx context.Context, k SigningKey) error
	// SigningKeys returns all signing keys, oldest first.
	SigningKeys(ctx context.Context) ([]SigningKey, error)
	// AddFirstSigningKey stores a key only if there is none, so that several issuers can start at once.
	AddFirstSigningKey(ctx context.Context, k SigningKey) error
	// RoleGrants returns the grants of a tenant's roles, and the sources that can revoke them.
	RoleGrants(tenant string, roles []string) (grants []token.Grant, sources []string)
	// Access returns the revocations and quotas.
	Access() *brokerapi.Access
	// NameVersions returns the versions at which a log was last created and last deleted.
	NameVersions(ctx context.Context) (created, deleted uint64)
}

// APIKey is a stored API key. It can verify the secret but does not contain it.
type APIKey struct {
	ID         string        `json:"id"`
	Name       string        `json:"name"`
	Hash       []byte        `json:"hash"` // SHA-256 of the whole key, but see [brokerapi.Logins.HashedTwice]
	Tenant     string        `json:"tenant"`
	Grants     []token.Grant `json:"grants"`
	CreatedAt  time.Time     `json:"created_at"`
	ExpiresAt  time.Time     `json:"expires_at"`      // zero: never
	Roles      []string      `json:"roles,omitempty"` // roles of the key's tenant
	LastUsedAt time.Time     `json:"last_used_at,omitzero"`
	Version    uint64        `json:"version,omitempty"` // version of the commit that created the key or changed its logins, if known
	// Node names the node whose data directory holds the key, if it was created from format version 4 on.
	// UsedElsewhere is set once such a key may have been used from another host.
	Node          string           `json:"node,omitempty"`
	UsedElsewhere bool             `json:"used_elsewhere,omitempty"`
	Logins        brokerapi.Logins `json:"logins,omitzero"`
}

// Subject returns the subject of the key's tokens.
func (k *APIKey) Subject() string { return "key/" + k.ID }

// SigningKey is a key pair that signs tokens.
type SigningKey struct {
	ID        string    `json:"id"`
	Seed      []byte    `json:"seed"` // seed of the ed25519 key; a secret
	CreatedAt time.Time `json:"created_at"`
	ActiveAt  time.Time `json:"active_at,omitzero"` // until then the key only verifies
}

// Signer returns the index of the key that signs at now. The keys must be sorted oldest first.
func Signer(keys []SigningKey, now time.Time) int {
	i := len(keys) - 1
	for i > 0 && keys[i].ActiveAt.After(now) {
		i--
	}
	return i
}

// Issuer returns the issuer of a cluster's tokens.
func Issuer(cluster string) string { return "margay/" + cluster }
