// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"

	"margay.dev/client"
	"margay.dev/client/admin"
)

// errErased means that a record's key is gone, so that the record can never be read again.
var errErased = errors.New("the person was erased")

// personKeys encrypts each person's records with a key of their own, which it keeps in a cache. The
// cache must be on disk and have no TTL. A person's id is stored in the clear, so it must be opaque.
type personKeys struct{ cache *client.Cache }

// seal encrypts a value for a person, and creates the person's key if there is none.
func (p personKeys) seal(ctx context.Context, person string, value []byte) ([]byte, error) {
	key, err := p.cipherOf(ctx, person)
	if errors.Is(err, errErased) {
		key, err = p.create(ctx, person)
	}
	if err != nil {
		return nil, err
	}
	return key.Seal(nil, nil, value, []byte(person)), nil
}

// open decrypts a result of seal.
func (p personKeys) open(ctx context.Context, person string, sealed []byte) ([]byte, error) {
	key, err := p.cipherOf(ctx, person)
	if err != nil {
		return nil, err
	}
	value, err := key.Open(nil, nil, sealed, []byte(person))
	if err != nil { // the person has returned after an erasure, and has another key
		return nil, errErased
	}
	return value, nil
}

// erase makes all records of a person unreadable. It is safe to repeat.
func (p personKeys) erase(ctx context.Context, a *admin.Client, person string) error {
	if _, err := p.cache.Delete(ctx, person); err != nil {
		return err
	}
	_, err := a.Compact(ctx, p.cache.Name()) // until then, a replay of the cache shows the key
	return err
}

func (p personKeys) create(ctx context.Context, person string) (cipher.AEAD, error) {
	key := make([]byte, 32)
	rand.Read(key)
	// Without the condition, a second writer would replace a key that already protects records.
	_, err := p.cache.Put(ctx, person, key, client.IfAbsent())
	if err != nil && !errors.Is(err, client.ErrConflict) {
		return nil, err
	}
	return p.cipherOf(ctx, person)
}

func (p personKeys) cipherOf(ctx context.Context, person string) (cipher.AEAD, error) {
	found, err := p.cache.GetMany(ctx, person) // unlike Get, it tells a missing key from a missing cache
	if err != nil {
		return nil, err
	}
	entry, ok := found[person]
	if !ok {
		return nil, errErased
	}
	block, err := aes.NewCipher(entry.Value)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
