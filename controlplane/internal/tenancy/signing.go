// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	defaultRotationDelay = time.Minute
	// retireAfter is how long a replaced key keeps verifying: a token's life, and a margin for skew.
	retireAfter    = time.Hour
	maxSigningKeys = 32
)

// SigningKeys returns the keys that verify tokens, oldest first.
func (s *Service) SigningKeys(ctx context.Context) (docs []control.SigningKey, err error) {
	err = s.Store.View(ctx, func(st *store.State) error {
		docs = showSigningKeys(st.SigningKeys(), s.Wall())
		return nil
	})
	return docs, err
}

func showSigningKeys(keys []catalog.SigningKey, now time.Time) (docs []control.SigningKey) {
	signer := catalog.Signer(keys, now)
	for i, k := range keys {
		state := [...]string{"retiring", "active", "pending"}[1+cmp.Compare(i, signer)]
		docs = append(docs, control.SigningKey{ID: k.ID, State: state, ActiveAt: cmp.Or(k.ActiveAt, k.CreatedAt)})
	}
	return docs
}

// Rotate adds a signing key. The key is first published with at least the default delay. A shorter
// one takes effect only once the brokers have the key, so that they refuse none of its tokens.
func (s *Service) Rotate(ctx context.Context, r control.Rotation) (doc control.SigningKey, err error) {
	now, delay := s.Wall().UTC(), defaultRotationDelay
	if r.Delay != nil {
		delay = time.Duration(*r.Delay)
	}
	k, err := identity.NewSigningKey(now)
	if err != nil {
		return doc, err
	}
	k.ActiveAt = now.Add(max(delay, defaultRotationDelay))
	err = s.changeSigningKeys(ctx, func(tx *store.Tx) error {
		keys := tx.SigningKeys()
		if len(keys) >= maxSigningKeys {
			return code.New(code.TooMany, "there can be at most %d signing keys: revoke a retiring one", maxSigningKeys)
		}
		if n := len(keys); n > 0 && !k.CreatedAt.After(keys[n-1].CreatedAt) {
			k.CreatedAt = keys[n-1].CreatedAt.Add(time.Microsecond) // the clock went back
		}
		tx.PutSigningKey(k)
		doc = showSigningKeys(append(keys, k), now)[len(keys)]
		return nil
	})
	if err != nil || delay >= defaultRotationDelay {
		return doc, err
	}
	err = s.Store.Transact(ctx, func(tx *store.Tx) error {
		keys, i, err := findSigningKey(tx.State, k.ID)
		if err == nil {
			keys[i].ActiveAt = now.Add(delay)
			tx.PutSigningKey(keys[i])
			doc = showSigningKeys(keys, s.Wall())[i]
		}
		return err
	})
	if err != nil {
		return doc, code.New(code.OutcomeUnknown, "signing key %s was added, but its delay was not shortened: %s", k.ID, err.Error())
	}
	return doc, s.Issuer.Reload(context.WithoutCancel(ctx))
}

// RevokeSigningKey deletes a key that is not active, which invalidates its tokens.
func (s *Service) RevokeSigningKey(ctx context.Context, id string) error {
	return s.changeSigningKeys(ctx, func(tx *store.Tx) error {
		keys, i, err := findSigningKey(tx.State, id)
		if err != nil {
			return err
		}
		if i == catalog.Signer(keys, s.Wall()) {
			return code.New(code.Conflict, "signing key %s is active: rotate first", id)
		}
		tx.RemoveSigningKey(id)
		return nil
	})
}

func findSigningKey(st *store.State, id string) (keys []catalog.SigningKey, i int, err error) {
	keys = st.SigningKeys()
	if i = slices.IndexFunc(keys, func(k catalog.SigningKey) bool { return k.ID == id }); i < 0 {
		err = notFound("signing key", id)
	}
	return keys, i, err
}

func (s *Service) changeSigningKeys(ctx context.Context, f func(*store.Tx) error) error {
	if err := s.Store.Transact(ctx, f); err != nil {
		return err
	}
	defer s.awaitBrokers(ctx)
	return s.Issuer.Reload(context.WithoutCancel(ctx))
}

// retireSigningKeys removes the keys whose tokens have all expired.
func retireSigningKeys(tx *store.Tx, now time.Time) {
	keys := tx.SigningKeys()
	for i := range catalog.Signer(keys, now.Add(-retireAfter)) {
		tx.RemoveSigningKey(keys[i].ID)
	}
}
