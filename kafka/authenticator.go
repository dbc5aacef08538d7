// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	// grantsLag is how long an [Authenticator] may miss a grant that was added to a key. A revocation takes effect at
	// once, because each call verifies the token.
	grantsLag = 5 * time.Second
	// maxDelayedFailures limits the failed calls that wait for the throttle.
	maxDelayedFailures = 64
)

// Authenticator checks API keys and tokens as the Kafka listener does, for a protocol whose every request has one. It
// works while the control plane is unreachable. It is safe for concurrent use.
type Authenticator struct {
	broker Broker
	logins *logins

	mu     sync.Mutex
	recent map[proofID]recentLogin
}

type recentLogin struct {
	credential *credential
	at         time.Time
}

// NewAuthenticator returns an authenticator. It uses only [Broker.Verify] and [KeyVerifier].
func NewAuthenticator(b Broker, plane control.ClientConfig) *Authenticator {
	return &Authenticator{broker: b, logins: newLogins(plane, b, maxDelayedFailures), recent: map[proofID]recentLogin{}}
}

// Claims returns the claims of an API key or a token, which a client at host has sent. If that is not valid, the error
// is [code.Unauthenticated]. Any other error may pass. A host that fails often gets its errors late.
func (a *Authenticator) Claims(ctx context.Context, secret, host string) (*token.Claims, error) {
	check := a.checkToken
	if strings.HasPrefix(secret, control.APIKeyPrefix) {
		check = a.checkKey
	}
	claims, err := check(ctx, secret, host)
	if err == nil {
		return claims, nil
	}
	// Every failure counts, or an outage of the control plane would lift the limit on guessing.
	a.logins.throttle.Fail(ctx, host)
	denial, denied := errors.AsType[deniedError](err)
	if !denied {
		return nil, code.New(code.Unavailable, "check the login: %s", code.From(err).Message)
	}
	return nil, code.New(code.Unauthenticated, "%s", denial)
}

func (a *Authenticator) checkToken(_ context.Context, text, _ string) (*token.Claims, error) {
	claims, err := a.broker.Verify(text)
	if isInvalidToken(err) {
		return nil, deniedError("the secret is neither an API key nor a valid token")
	}
	return claims, err
}

func isInvalidToken(err error) bool {
	return errors.Is(err, token.ErrInvalid) || errors.Is(err, token.ErrExpired) || errors.Is(err, token.ErrRevoked)
}

func (a *Authenticator) checkKey(ctx context.Context, key, host string) (*token.Claims, error) {
	c, err := a.credentialOf(ctx, keyProof{a.logins.keys, key}, host)
	if err != nil {
		return nil, err
	}
	for rejected := ""; ; {
		t, err := c.token(ctx, rejected)
		if err != nil {
			return nil, err
		}
		claims, err := a.broker.Verify(t.text)
		if !isInvalidToken(err) || rejected != "" {
			return claims, err
		}
		rejected = t.text // a change of roles revokes tokens, although the key stays valid
	}
}

// credentialOf spares most calls the exchange that a login makes.
func (a *Authenticator) credentialOf(ctx context.Context, p proof, host string) (*credential, error) {
	id := proofID(sha256.Sum256([]byte(p.id())))
	a.mu.Lock()
	last := a.recent[id]
	a.mu.Unlock()
	if time.Since(last.at) < grantsLag {
		return last.credential, nil
	}
	c, err := a.logins.credentialFor(ctx, p, host)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	putBounded(a.recent, id, recentLogin{c, time.Now()})
	return c, nil
}
