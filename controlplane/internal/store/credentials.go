// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/cipher"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"margay.dev/controlplane/catalog"
)

// AddAPIKey implements catalog.Credentials.
func (s *Store) AddAPIKey(ctx context.Context, k catalog.APIKey, replace bool) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error { return tx.AddKey(k, replace) }), "add API key %q", k.Name)
}

// AddKey is [Store.AddAPIKey] within a transaction. Adding a revoked key makes it valid again.
func (tx *Tx) AddKey(k catalog.APIKey, replace bool) error {
	old, named := tx.apiKeys[tx.keyIDs[k.Tenant][k.Name]]
	if _, used := tx.apiKeys[k.ID]; used || (named && !replace) {
		return catalog.ErrExists
	}
	if named {
		tx.Revoke(old.Subject())
	}
	tx.revocations.Remove(tx, "", k.Subject())
	tx.PutKey(k)
	return nil
}

// APIKey implements catalog.Credentials. It reads the cached state, so that tokens can be issued
// while the database is down. A caller that must be sure of a miss calls [Store.Refresh].
func (s *Store) APIKey(ctx context.Context, id string) (k catalog.APIKey, err error) {
	if err := s.usable(ctx); err != nil {
		return k, err
	}
	var found bool
	s.Cached(func(st *State) { k, found = st.apiKeys[id] })
	if !found {
		return k, fmt.Errorf("API key: %w", catalog.ErrNotFound)
	}
	return cloneAPIKey(k), nil
}

func cloneAPIKey(k catalog.APIKey) catalog.APIKey {
	k.Hash, k.Grants, k.Roles = bytes.Clone(k.Hash), slices.Clone(k.Grants), slices.Clone(k.Roles)
	return k
}

// signingKey is a signing key in memory and in its row. A row has either Seed or Sealed.
type signingKey struct {
	catalog.SigningKey
	Sealed []byte `json:"sealed,omitempty"`
	public ed25519.PublicKey
}

func openSigningKey(row []byte, seal cipher.AEAD) (k signingKey, err error) {
	if err := json.Unmarshal(row, &k); err != nil {
		return k, fmt.Errorf("%w: %w", catalog.ErrDamaged, err)
	}
	if k.Sealed != nil {
		if seal != nil {
			k.Seed, err = seal.Open(nil, nil, k.Sealed, []byte(k.ID))
		}
		if seal == nil || err != nil {
			return k, fmt.Errorf("the catalog %w cluster, or was sealed with a different controlplane.secret", catalog.ErrForeign)
		}
	}
	if len(k.Seed) != ed25519.SeedSize {
		return k, fmt.Errorf("%w: the signing key's seed has an invalid length of %d bytes", catalog.ErrDamaged, len(k.Seed))
	}
	k.public = ed25519.NewKeyFromSeed(k.Seed).Public().(ed25519.PublicKey)
	return k, nil
}

// AddSigningKey implements catalog.Credentials.
func (s *Store) AddSigningKey(ctx context.Context, k catalog.SigningKey) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error { return tx.addSigningKey(k) }), "add signing key %s", k.ID)
}

// AddFirstSigningKey stores k only if the catalog has no signing key.
func (s *Store) AddFirstSigningKey(ctx context.Context, k catalog.SigningKey) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error {
		if len(tx.signingKeys) > 0 {
			return nil
		}
		return tx.addSigningKey(k)
	}), "add first signing key")
}

func (tx *Tx) addSigningKey(k catalog.SigningKey) error {
	if len(k.Seed) != ed25519.SeedSize || k.ID == "" {
		return fmt.Errorf("a signing key requires an id and a seed of %d bytes", ed25519.SeedSize)
	}
	if _, ok := tx.signingKeys[k.ID]; ok {
		return catalog.ErrExists
	}
	tx.PutSigningKey(k)
	return nil
}

// RemoveSigningKey deletes a signing key. It lists the key as revoked, so that brokers remove it
// again from a restored catalog.
func (tx *Tx) RemoveSigningKey(id string) { tx.Revoke(signingKeyPrefix + id) }

// RemovesAllSigningKeys reports whether the catalog has signing keys and the commit deletes each.
func (tx *Tx) RemovesAllSigningKeys() bool {
	for id := range tx.signingKeys {
		if !slices.Contains(tx.commit.Removed, [2]string{KindSigningKey, id}) {
			return false
		}
	}
	return len(tx.signingKeys) > 0
}

// PutSigningKey adds or replaces a signing key.
func (tx *Tx) PutSigningKey(k catalog.SigningKey) {
	row := signingKey{SigningKey: k}
	if tx.seal != nil {
		row.Seed, row.Sealed = nil, tx.seal.Seal(nil, nil, k.Seed, []byte(k.ID))
	}
	tx.writes[rowID{KindSigningKey, k.ID}] = row
}

// SigningKeys implements catalog.Credentials. Like [Store.APIKey], it reads the cached state.
func (s *Store) SigningKeys(ctx context.Context) (keys []catalog.SigningKey, err error) {
	if err := s.usable(ctx); err != nil {
		return nil, err
	}
	s.Cached(func(st *State) { keys = st.SigningKeys() })
	return keys, nil
}

// SigningKeys returns the signing keys, oldest first.
func (st *State) SigningKeys() (keys []catalog.SigningKey) {
	for _, k := range st.sortedSigningKeys() {
		k.Seed = bytes.Clone(k.Seed)
		keys = append(keys, k.SigningKey)
	}
	return keys
}

func (st *State) sortedSigningKeys() []signingKey {
	return slices.SortedFunc(maps.Values(st.signingKeys), func(a, b signingKey) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
}
