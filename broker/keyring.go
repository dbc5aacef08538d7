// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// keyring verifies tokens offline, with the signing keys and revocations of the newest catalog.
type keyring struct {
	wall    func() time.Time
	names   token.Names
	current atomic.Pointer[trust] // nil before the first catalog
	local   sync.Map              // the token.Claims of each local token, by the token's SHA-256

	ownOnce sync.Once
	own     ed25519.PrivateKey // see [keyring.ownKey]
}

// ownKeyID names the key that signs for [Broker.SignLocally]. The catalog's ids are hexadecimal.
const ownKeyID = "own"

// ownKey returns a signing key that exists only in this process's memory.
func (k *keyring) ownKey() ed25519.PrivateKey {
	k.ownOnce.Do(func() {
		_, k.own, _ = ed25519.GenerateKey(nil) // never fails: the runtime ends the process if the system has no randomness
	})
	return k.own
}

// trust is what one version of the catalog says about tokens.
type trust struct {
	issuer string
	keys   map[string]ed25519.PublicKey
	access *brokerapi.Access
}

// follow applies a change. It reports whether the access rules changed or a signing key was removed.
func (k *keyring) follow(c *brokerapi.Change) (changed bool) {
	next := &trust{issuer: c.Issuer, keys: make(map[string]ed25519.PublicKey, len(c.SigningKeys)), access: c.Access}
	for _, key := range c.SigningKeys {
		next.keys[key.ID] = key.Public
	}
	next.keys[ownKeyID] = k.ownKey().Public().(ed25519.PublicKey)
	if c.Access == nil && !c.Full {
		next.access = k.access()
	}
	old := k.current.Swap(next)
	if old == nil {
		return true
	}
	for id := range old.keys {
		changed = changed || next.keys[id] == nil
	}
	return changed || old.access != next.access
}

func (k *keyring) access() *brokerapi.Access {
	if t := k.current.Load(); t != nil {
		return t.access
	}
	return nil
}

// Verify checks a token. It returns a retryable error until the first catalog has arrived.
func (k *keyring) Verify(tok string) (*token.Claims, error) { return k.VerifyAt(tok, k.wall()) }

// VerifyAt is like Verify, but judges the token's expiry as of the given time.
func (k *keyring) VerifyAt(tok string, at time.Time) (*token.Claims, error) {
	t := k.current.Load()
	if t == nil {
		return nil, code.New(code.Opening, "the broker has not read the signing keys yet").Retry(50 * time.Millisecond)
	}
	if strings.HasPrefix(tok, localSubject) {
		if stored, ok := k.local.Load(sha256.Sum256([]byte(tok))); ok {
			claims := stored.(token.Claims)
			claims.ExpiresAt = at.AddDate(100, 0, 0)
			return &claims, nil
		}
	}
	v := token.Verifier{Issuer: t.issuer, Wall: func() time.Time { return at }, Keys: func(id string) ed25519.PublicKey { return t.keys[id] }}
	// A token that was read from a file may end with a line break, which the JWT library refuses.
	claims, err := v.Verify(strings.TrimRight(tok, "\r\n"))
	if err != nil {
		return nil, err
	}
	if k.Revoked(claims) {
		return nil, token.ErrRevoked
	}
	claims.UseNames(k.names)
	return claims, nil
}

// Revoked reports whether a token that Verify accepted has been revoked since.
func (k *keyring) Revoked(c *token.Claims) bool {
	t := k.current.Load()
	local := c.KeyID == "" // a signed token always names its key
	return !local && (t.keys[c.KeyID] == nil || t.access.Revokes(c))
}

// localSubject is the subject of local tokens, and the prefix of their text.
const localSubject = "broker"

// LocalToken returns a token for a component in the broker's own process. Only this broker accepts
// it, until it stops. The token needs no control plane, and is never revoked. The tenant, whose
// quotas apply, may be empty.
func (b *Broker) LocalToken(tenant string, grant token.Grant) string {
	tok := localSubject + rand.Text()
	b.keys.local.Store(sha256.Sum256([]byte(tok)), token.Claims{Subject: localSubject, Tenant: tenant, Grants: []token.Grant{grant}})
	return tok
}

// SignLocally returns a token with the claims that expires after life. Only this broker accepts it,
// until it stops. Revoking its subject or one of its sources revokes it. The broker must be ready.
func (b *Broker) SignLocally(claims token.Claims, life time.Duration) (string, error) {
	claims.Issuer, claims.ExpiresAt = b.keys.current.Load().issuer, b.keys.wall().Add(life)
	return token.Sign(b.keys.ownKey(), ownKeyID, claims)
}

// VerifyWithGrace is like [Broker.Verify], but accepts an expired token if a new connection could use it.
func (b *Broker) VerifyWithGrace(tok string) (*token.Claims, error) { return b.ingress.Verify(tok) }

// realNames implements token.Names with the routing table.
type realNames struct{ table *router.Table }

func (n realNames) RealName(log string) (string, bool) {
	l, found := n.table.Load().ByName(log)
	if !found {
		return "", false
	}
	info, ok := l.Info.(*control.Log)
	if !ok {
		return "", false
	}
	return control.RealName(log, info.KafkaName), true
}
