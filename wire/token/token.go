// SPDX-License-Identifier: Apache-2.0

// Package token signs and verifies the short-lived tokens that brokers and the control plane
// accept, and checks their permissions. Only EdDSA is accepted, and anything not granted is denied.
// The package does no I/O and reads no clock.
//
// This package is not an API: it changes freely between releases.
package token

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// Audience is the audience of every Margay token.
const Audience = "margay"

// MaxSize is the largest token that [Verifier.Verify] parses, in bytes. Tokens are untrusted input.
const MaxSize = 8 << 10

// ErrInvalid reports any token that fails verification. It gives no reason, which would only help a
// forger. ErrExpired reports a token that has expired but is otherwise valid, so that the client
// knows to fetch a new one.
var (
	ErrInvalid = errors.New("token: invalid")
	ErrExpired = errors.New("token: expired")
)

// ErrRevoked reports a correctly signed token whose key, role or provider has been withdrawn.
var ErrRevoked = errors.New("token: revoked")

// Claims describes a token's holder and its permissions.
type Claims struct {
	Issuer   string
	Audience string
	Subject  string
	// Tenant is the holder's tenant. Short names resolve in it, and quotas and audit entries are
	// attributed to it. It grants nothing; only Grants do.
	Tenant    string
	Grants    []Grant
	IssuedAt  time.Time
	ExpiresAt time.Time
	KeyID     string // id of the signing key
	// Name is the holder's name: that of the API key, or the user's id at an OIDC provider.
	Name string
	// Sources identify the roles and the provider that the grants came from. The token is revoked if
	// its Subject or any of its Sources is.
	Sources []string
	// LogCreated and LogDeleted are catalog versions that include every creation and every deletion
	// of a log before the token was issued. A broker uses them to check that its catalog is recent
	// enough to resolve names for the holder. Zero accepts any catalog.
	LogCreated, LogDeleted uint64
	// OnBehalfOf describes the caller of a REST request, if the control plane holds the token for that
	// request. Brokers name that caller in their audit entries. It grants nothing.
	OnBehalfOf struct{ Actor, Subject, Address, RequestID string }

	names Names // see [Claims.UseNames]
}

// No name starts with an underscore, so only wildcards cover these resources.
const (
	clusterResource = "_node/_node/node"
	metricsResource = "_node/_node/metrics"
	tenantSuffix    = "/_tenant/_tenant"
)

// Operator reports whether the holder may manage the whole cluster.
func (c *Claims) Operator() bool { return c.Allows(Manage, clusterResource) }

// Administers reports whether the holder may manage a tenant's namespaces and credentials.
func (c *Claims) Administers(tenant string) bool {
	return c.Operator() || c.Allows(Admin, tenant+tenantSuffix)
}

// MayScrape reports whether the holder may read the metrics, which cover all tenants.
func (c *Claims) MayScrape() bool {
	return c.Allows(Metrics, metricsResource) || c.Allows(Manage, metricsResource)
}

// Allows reports whether a grant covers the action on "tenant/namespace/name". For [Publish] and
// [Subscribe], the grant may cover only some keys; see [Claims.AllowsKey] and [Claims.KeyLimits].
func (c *Claims) Allows(a Action, resource string) bool {
	for i := range c.Grants {
		if c.Grants[i].allows(a, resource, c.names) {
			return true
		}
	}
	return false
}

// AllowsKey reports whether a grant covers the action on records with the given key. A nil key
// means no key, which only grants without key patterns cover. AllowsKey does not allocate.
func (c *Claims) AllowsKey(a Action, resource string, key []byte) bool {
	for i := range c.Grants {
		if g := &c.Grants[i]; g.allows(a, resource, c.names) && g.matchesKey(key) {
			return true
		}
	}
	return false
}

// KeyLimits returns the key patterns of all grants that cover the action on the resource. A reader
// may use any filter that one of them contains. If one such grant has no patterns, limited is
// false. If no grant covers the action, limited is true and there are no patterns. The caller must
// not modify the patterns.
func (c *Claims) KeyLimits(a Action, resource string) (patterns []string, limited bool) {
	for i := range c.Grants {
		g := &c.Grants[i]
		switch {
		case !g.allows(a, resource, c.names):
		case len(g.Keys) == 0:
			return nil, false
		case patterns == nil:
			patterns = slices.Clip(g.Keys)
		default:
			patterns = append(patterns, g.Keys...)
		}
	}
	return patterns, true
}

// ConsumeLimits returns the key patterns of the grants that allow [Consume] on a resource only for some
// keys. Their holder may create and consume a group whose filter is within the patterns, and do nothing
// else. [Claims.Allows] therefore ignores these grants.
func (c *Claims) ConsumeLimits(resource string) (patterns []string) {
	for i := range c.Grants {
		g := &c.Grants[i]
		if slices.Contains(g.Actions, Consume) && len(g.Except) == 0 && matches(g.Resource, resource, c.names) {
			patterns = append(patterns, g.Keys...)
		}
	}
	return patterns
}

// AllowsSome reports whether a grant covers the action on at least one name in a namespace. A
// holder without such a grant must learn nothing about the namespace.
func (c *Claims) AllowsSome(a Action, tenant, namespace string) bool {
	for i := range c.Grants {
		if c.Grants[i].reaches(a, tenant, namespace) {
			return true
		}
	}
	return false
}

func (c *Claims) check() error {
	var errs []error
	if c.Issuer == "" {
		errs = append(errs, errors.New("no issuer"))
	}
	if c.Audience != "" && c.Audience != Audience {
		errs = append(errs, fmt.Errorf("audience %q is not %q", c.Audience, Audience))
	}
	if c.Subject == "" {
		errs = append(errs, errors.New("no subject"))
	}
	if c.ExpiresAt.IsZero() {
		errs = append(errs, errors.New("no expiry"))
	}
	for i := range c.Grants {
		if err := c.Grants[i].Validate(); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// body is the JWT encoding of the claims.
type body struct {
	jwt.RegisteredClaims
	Tenant  string   `json:"tenant,omitempty"`
	Grants  []Grant  `json:"grants,omitempty"`
	Name    string   `json:"name,omitempty"`
	Sources []string `json:"src,omitempty"`
	Created uint64   `json:"logc,omitempty"`
	Deleted uint64   `json:"logd,omitempty"`
	Caller  caller   `json:"caller,omitzero"`
}

// caller is the JWT encoding of [Claims.OnBehalfOf].
type caller struct {
	Actor     string `json:"actor"`
	Subject   string `json:"sub,omitempty"`
	Address   string `json:"address,omitempty"`
	RequestID string `json:"request,omitempty"`
}

// Sign returns a signed token with the claims. Verifiers find the public key by kid.
func Sign(key ed25519.PrivateKey, kid string, c Claims) (string, error) {
	if err := c.check(); err != nil {
		return "", fmt.Errorf("sign token: %w", err)
	}
	if kid == "" || len(key) != ed25519.PrivateKeySize {
		return "", errors.New("sign token: an Ed25519 key and its id are required")
	}
	b := body{
		Issuer:    c.Issuer,
		Subject:   c.Subject,
		Audience:  jwt.ClaimStrings{Audience},
		ExpiresAt: jwt.NewNumericDate(c.ExpiresAt),
		Tenant:    c.Tenant,
		Grants:    c.Grants,
		Name:      c.Name,
		Sources:   c.Sources,
		Created:   c.LogCreated,
		Deleted:   c.LogDeleted,
		Caller:    caller(c.OnBehalfOf),
	}
	if !c.IssuedAt.IsZero() {
		b.IssuedAt = jwt.NewNumericDate(c.IssuedAt)
	}
	t := jwt.NewWithClaims(jwt.SigningMethodEdDSA, b)
	t.Header["kid"] = kid
	s, err := t.SignedString(key)
	if err != nil {
		return "", fmt.Errorf("sign token: %w", err)
	}
	return s, nil
}

// Verifier checks tokens offline. All three fields are required; it is safe for concurrent use if Keys and Wall are.
type Verifier struct {
	Issuer string
	// Keys returns the public key for a key id, or nil if the id is unknown. It must not do I/O: a
	// token may name any key id, so an unauthenticated client could trigger a fetch with each
	// request.
	Keys func(kid string) ed25519.PublicKey
	Wall func() time.Time
}

// Verify checks a token's signature, issuer, audience and expiry, and returns its claims. It fails
// with [ErrInvalid] or [ErrExpired].
func (v Verifier) Verify(token string) (*Claims, error) {
	if len(token) > MaxSize || v.Issuer == "" || v.Keys == nil || v.Wall == nil {
		return nil, ErrInvalid
	}
	var b body
	var kid string
	parser := jwt.NewParser(
		// The algorithm is pinned here, not taken from the token: otherwise a public key would serve as an HMAC secret.
		jwt.WithValidMethods([]string{jwt.SigningMethodEdDSA.Alg()}),
		jwt.WithIssuer(v.Issuer),
		jwt.WithAudience(Audience),
		jwt.WithExpirationRequired(),
		jwt.WithTimeFunc(v.Wall),
		jwt.WithStrictDecoding(),
	)
	_, err := parser.ParseWithClaims(token, &b, func(t *jwt.Token) (any, error) {
		for name := range t.Header {
			// Margay's tokens have only these three headers. Others (jwk, jku, x5c, crit) would let
			// the token choose how it is verified.
			if name != "alg" && name != "typ" && name != "kid" {
				return nil, ErrInvalid
			}
		}
		var ok bool
		if kid, ok = t.Header["kid"].(string); !ok || kid == "" {
			return nil, ErrInvalid
		}
		if key := v.Keys(kid); len(key) == ed25519.PublicKeySize {
			return key, nil
		}
		return nil, ErrInvalid
	})
	switch {
	case err == nil:
	case errors.Is(err, jwt.ErrTokenExpired) && !errors.Is(err, jwt.ErrTokenInvalidIssuer) &&
		!errors.Is(err, jwt.ErrTokenInvalidAudience):
		return nil, ErrExpired
	default:
		return nil, ErrInvalid
	}
	if b.Subject == "" {
		return nil, ErrInvalid
	}
	c := &Claims{
		Issuer: b.Issuer, Audience: Audience, Subject: b.Subject, Tenant: b.Tenant, Grants: b.Grants,
		ExpiresAt: b.ExpiresAt.Time, KeyID: kid, Name: b.Name, Sources: b.Sources,
		LogCreated: b.Created, LogDeleted: b.Deleted,
	}
	c.OnBehalfOf = struct{ Actor, Subject, Address, RequestID string }(b.Caller)
	if b.IssuedAt != nil {
		c.IssuedAt = b.IssuedAt.Time
	}
	return c, nil
}
