// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// TokenLife is how long a token is valid. It is short because tokens cannot be revoked.
const TokenLife = 15 * time.Minute

// Issuer exchanges API keys for tokens and checks tokens. Safe for concurrent use.
type Issuer struct {
	keys     catalog.Credentials
	wall     func() time.Time
	verifier token.Verifier
	ring     atomic.Pointer[keyRing]
}

type keyRing struct {
	signer   ed25519.PrivateKey
	signerID string
	public   map[string]ed25519.PublicKey
}

// sharedCredentials is a catalog that several issuers may initialize at the same time.
type sharedCredentials interface {
	AddFirstSigningKey(context.Context, catalog.SigningKey) error
}

// NewIssuer loads the catalog's signing keys, creating one if there is none. The newest key signs
// tokens, and all keys verify them.
func NewIssuer(ctx context.Context, keys catalog.Credentials, issuer string, wall func() time.Time) (*Issuer, error) {
	all, err := keys.SigningKeys(ctx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		k, err := newSigningKey(wall())
		if err != nil {
			return nil, err
		}
		add := keys.AddSigningKey
		if shared, ok := keys.(sharedCredentials); ok {
			add = shared.AddFirstSigningKey
		}
		if err := add(ctx, k); err != nil {
			return nil, err
		}
	}
	i := &Issuer{keys: keys, wall: wall}
	i.verifier = token.Verifier{Issuer: issuer, Keys: func(kid string) ed25519.PublicKey { return i.ring.Load().public[kid] }, Wall: wall}
	if err := i.Reload(ctx); err != nil {
		return nil, err
	}
	return i, nil
}

// Reload reads the signing keys again. After an error the previous keys stay in use.
func (i *Issuer) Reload(ctx context.Context) error {
	all, err := i.keys.SigningKeys(ctx)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("the catalog has no signing key")
	}
	ring := &keyRing{public: make(map[string]ed25519.PublicKey, len(all))}
	for _, k := range all {
		ring.signer, ring.signerID = ed25519.NewKeyFromSeed(k.Seed), k.ID
		ring.public[k.ID] = ring.signer.Public().(ed25519.PublicKey)
	}
	i.ring.Store(ring)
	return nil
}

// newSigningKey makes a key whose id follows from its public half: no two keys can come to share one.
func newSigningKey(now time.Time) (catalog.SigningKey, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return catalog.SigningKey{}, fmt.Errorf("create signing key: %w", err)
	}
	sum := sha256.Sum256(public)
	return catalog.SigningKey{ID: hex.EncodeToString(sum[:8]), Seed: private.Seed(), CreatedAt: now.UTC()}, nil
}

// Exchange returns a token for an API key. The error is the same for every kind of invalid key.
func (i *Issuer) Exchange(ctx context.Context, apiKey string) (tok string, expires time.Time, err error) {
	refused := func() (string, time.Time, error) {
		return "", time.Time{}, code.New(code.Unauthenticated, "the API key is not valid")
	}
	id, ok := keyID(apiKey)
	if !ok {
		return refused()
	}
	row, err := i.keys.APIKey(ctx, id)
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return "", time.Time{}, err
	}
	// The comparison is made for an unknown id too, so that the time it takes does not tell one from a wrong secret.
	matches := keyMatches(&row, apiKey)
	now := i.wall()
	if err != nil || !matches || (!row.ExpiresAt.IsZero() && !now.Before(row.ExpiresAt)) {
		return refused()
	}
	expires = now.Add(TokenLife).Truncate(time.Second).UTC()
	if !row.ExpiresAt.IsZero() && row.ExpiresAt.Before(expires) {
		expires = row.ExpiresAt
	}
	tok, err = i.Issue("key/"+row.ID, row.Tenant, row.Grants, expires)
	return tok, expires, err
}

// Issue signs a token for a subject with these grants.
func (i *Issuer) Issue(subject, tenant string, grants []token.Grant, expires time.Time) (string, error) {
	ring := i.ring.Load()
	return token.Sign(ring.signer, ring.signerID, token.Claims{
		Issuer: i.verifier.Issuer, Subject: subject, Tenant: tenant, Grants: grants, IssuedAt: i.wall(), ExpiresAt: expires,
	})
}

// Verify checks a token. Its errors are token.ErrInvalid and token.ErrExpired.
func (i *Issuer) Verify(tok string) (*token.Claims, error) { return i.verifier.Verify(tok) }
