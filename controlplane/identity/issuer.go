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
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// TokenLife is how long a token is valid.
const TokenLife = 15 * time.Minute

// Issuer exchanges API keys for tokens and checks tokens. Safe for concurrent use.
type Issuer struct {
	keys      catalog.Credentials
	wall      func() time.Time
	verifier  token.Verifier
	reloading sync.Mutex
	ring      atomic.Pointer[keyRing]
}

type keyRing struct {
	keys    []catalog.SigningKey // oldest first
	private []ed25519.PrivateKey // private key for each of keys
	public  map[string]ed25519.PublicKey
}

// NewIssuer loads the catalog's signing keys, creating one if there is none. The newest active key
// signs tokens, and all keys verify them.
func NewIssuer(ctx context.Context, keys catalog.Credentials, issuer string, wall func() time.Time) (*Issuer, error) {
	all, err := keys.SigningKeys(ctx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		k, err := NewSigningKey(wall())
		if err != nil {
			return nil, err
		}
		if err := keys.AddFirstSigningKey(ctx, k); err != nil {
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
	i.reloading.Lock()
	defer i.reloading.Unlock()
	all, err := i.keys.SigningKeys(ctx)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("the catalog has no signing key")
	}
	ring := &keyRing{keys: all, public: make(map[string]ed25519.PublicKey, len(all))}
	for _, k := range all {
		private := ed25519.NewKeyFromSeed(k.Seed)
		ring.private = append(ring.private, private)
		ring.public[k.ID] = private.Public().(ed25519.PublicKey)
	}
	i.ring.Store(ring)
	return nil
}

// NewSigningKey generates a signing key whose id is derived from its public half.
func NewSigningKey(now time.Time) (catalog.SigningKey, error) {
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
	id, ok := KeyID(apiKey)
	if !ok {
		return refused()
	}
	row, err := i.keys.APIKey(ctx, id)
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return "", time.Time{}, err
	}
	// Compare for an unknown id too, so that timing does not distinguish it from a wrong secret.
	matches := keyMatches(&row, apiKey)
	now := i.wall()
	if err != nil || !matches || (!row.ExpiresAt.IsZero() && !now.Before(row.ExpiresAt)) {
		return refused()
	}
	return i.IssueFor(token.Claims{
		Subject: row.Subject(), Name: row.Name, Tenant: row.Tenant, Grants: row.Grants, ExpiresAt: row.ExpiresAt,
	}, row.Roles)
}

// IssueFor signs a token for an authenticated caller. It adds the grants of the roles, binds all
// grants to c.Name, and limits the token's life to [TokenLife].
func (i *Issuer) IssueFor(c token.Claims, roles []string) (tok string, expires time.Time, err error) {
	grants, sources := i.keys.RoleGrants(c.Tenant, roles)
	c.Grants, c.Sources = slices.Concat(c.Grants, grants), slices.Concat(c.Sources, sources)
	if c.Grants, err = token.Bind(c.Grants, c.Name); err != nil {
		return "", time.Time{}, code.New(code.PermissionDenied, "%w", err)
	}
	if limit := i.wall().Add(TokenLife).Truncate(time.Second); c.ExpiresAt.IsZero() || c.ExpiresAt.After(limit) {
		c.ExpiresAt = limit
	}
	if tok, err = i.sign(c); len(tok) > token.MaxSize {
		return "", time.Time{}, code.New(code.TooLarge,
			"the grants of %s exceed a token's %d bytes: use wildcards or fewer roles", c.Name, token.MaxSize)
	}
	return tok, c.ExpiresAt.UTC(), err
}

// Issue signs a token for a subject with these grants.
func (i *Issuer) Issue(subject, tenant string, grants []token.Grant, expires time.Time) (string, error) {
	return i.sign(token.Claims{Subject: subject, Tenant: tenant, Grants: grants, ExpiresAt: expires})
}

// IssueOnBehalf is like [Issuer.Issue] for a token without a tenant, which serves the request that an
// audit entry describes. See [token.Claims.OnBehalfOf].
// name is the token's [token.Claims.Name], and may be empty.
func (i *Issuer) IssueOnBehalf(subject, name string, request *control.AuditEntry, grants []token.Grant, expires time.Time) (string, error) {
	c := token.Claims{Subject: subject, Name: name, Grants: grants, ExpiresAt: expires}
	caller := &c.OnBehalfOf
	caller.Actor = fmt.Sprintf("%.400s", request.Actor) // an identity provider chooses these two
	caller.Subject = fmt.Sprintf("%.400s", request.Subject)
	caller.Address, caller.RequestID = request.Address, request.RequestID
	return i.sign(c)
}

func (i *Issuer) sign(c token.Claims) (string, error) {
	c.LogCreated, c.LogDeleted = i.keys.NameVersions(context.Background())
	c.Issuer, c.IssuedAt = i.verifier.Issuer, i.wall()
	ring := i.ring.Load()
	signer := catalog.Signer(ring.keys, c.IssuedAt)
	return token.Sign(ring.private[signer], ring.keys[signer].ID, c)
}

// PublicKeys returns the keys that verify tokens, oldest first.
func (i *Issuer) PublicKeys() (keys []brokerapi.TokenKey) {
	ring := i.ring.Load()
	for _, k := range ring.keys {
		keys = append(keys, brokerapi.TokenKey{ID: k.ID, Public: slices.Clone(ring.public[k.ID])})
	}
	return keys
}

// Verify checks a token. Its errors are [token.ErrInvalid], [token.ErrExpired] and [token.ErrRevoked].
func (i *Issuer) Verify(tok string) (*token.Claims, error) {
	claims, err := i.verifier.Verify(tok)
	if err == nil && i.keys.Access().Revokes(claims) {
		return nil, token.ErrRevoked
	}
	return claims, err
}
