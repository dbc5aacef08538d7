// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/admission"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// maxCredentials limits the cached tokens, and separately the refused keys that are remembered.
	maxCredentials = 4096
	// refusalMemory is how long a key that the control plane has refused is not sent to it again.
	refusalMemory = 10 * time.Second
	// maxUnverified limits a host's concurrent requests to the control plane for the credentials that
	// the broker cannot verify by itself.
	maxUnverified = 16
	// exchangeRetry is the pause between attempts to reach the control plane for one key.
	exchangeRetry = time.Second

	errInvalidKey     deniedError = "the API key is not valid"
	errInvalidToken   deniedError = "the token is not valid here, has expired or was revoked"
	errInvalidIDToken deniedError = "the provider's token is not valid"
)

var errUnverified = errors.New("too many logins from this address are waiting for the control plane")

// proofID is the hash of [proof.id].
type proofID [sha256.Size]byte

// logins exchanges proofs for tokens, and shares the tokens among connections.
type logins struct {
	plane      control.ClientConfig
	keys       KeyVerifier
	unverified *admission.Places
	throttle   *admission.Throttle // the caller passes each failed login to it

	mu      sync.Mutex
	cached  map[proofID]*credential
	refused map[proofID]time.Time // when the control plane refused each key
}

func newLogins(plane control.ClientConfig, keys KeyVerifier, maxDelayed int) *logins {
	return &logins{
		plane: plane, keys: keys, unverified: admission.NewPlaces(maxUnverified), throttle: admission.NewThrottle(maxDelayed),
		cached: map[proofID]*credential{}, refused: map[proofID]time.Time{},
	}
}

// credentialFor returns the credential of a proof, with a token that has the current grants. The error is a
// deniedError if the control plane rejects the proof. A proof that is cached, or that the broker can verify,
// never waits for the host's other logins.
func (l *logins) credentialFor(ctx context.Context, p proof, host string) (*credential, error) {
	id := proofID(sha256.Sum256([]byte(p.id())))
	if !l.recognizes(ctx, id, p) {
		leave, ok := l.unverified.Take(ctx, host)
		if !ok {
			return nil, errUnverified
		}
		defer leave()
		if l.wasRefused(id) {
			return nil, errInvalidKey
		}
	}
	c, known := l.share(id, p)
	err := c.refresh(ctx)
	if err == nil {
		return c, nil
	}
	_, denied := errors.AsType[deniedError](err)
	_, isKey := p.(keyProof)
	l.mu.Lock()
	defer l.mu.Unlock()
	// A proof that has never had a token must not stay, or it would displace those that have one.
	if l.cached[id] == c && (denied || !known) {
		delete(l.cached, id)
	}
	if denied && isKey { // other proofs can become valid, as when their user gets a role
		putBounded(l.refused, id, time.Now())
	}
	return nil, err
}

// recognizes reports whether a proof is cached, or the broker can verify it.
func (l *logins) recognizes(ctx context.Context, id proofID, p proof) bool {
	l.mu.Lock()
	_, cached := l.cached[id]
	l.mu.Unlock()
	if cached {
		return true
	}
	_, genuine := p.verify(ctx)
	return genuine
}

func (l *logins) wasRefused(id proofID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, refused := l.refused[id]
	return refused && time.Since(at) < refusalMemory
}

// share returns the cached credential of a proof, which it adds if needed.
func (l *logins) share(id proofID, p proof) (c *credential, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, known = l.cached[id]
	if !known {
		c = &credential{plane: l.plane, proof: p, turn: make(chan struct{}, 1)}
		putBounded(l.cached, id, c) // the connections of a displaced credential keep it
	}
	return c, known
}

// putBounded adds an entry. If the map has maxCredentials entries, it first removes any one.
func putBounded[V any](m map[proofID]V, id proofID, v V) {
	if len(m) >= maxCredentials {
		for victim := range m {
			delete(m, victim)
			break
		}
	}
	m[id] = v
}

// fetchLogin asks the control plane for a login that the broker's copy could not verify.
func (l *logins) fetchLogin(ctx context.Context, d Directory, name brokerapi.LoginName, host string) (brokerapi.Login, error) {
	leave, ok := l.unverified.Take(ctx, host)
	if !ok {
		return brokerapi.Login{}, errUnverified
	}
	defer leave()
	return d.FetchLogin(ctx, name)
}

// credential is a proof with its latest token.
type credential struct {
	plane control.ClientConfig
	proof proof
	// exchanges counts those that have begun. It is written with turn held.
	exchanges atomic.Uint64
	turn      chan struct{} // a lock, held while the proof is exchanged for a token; guards the fields below

	latest   issuedToken // the newest token that the control plane has issued
	failure  error       // why the last exchange failed
	failedAt time.Time
}

// localCredential returns a credential whose token needs no renewal.
func localCredential(plane control.ClientConfig, key, token string) *credential {
	return &credential{plane: plane, proof: keyProof{noKeys{}, key}, turn: make(chan struct{}, 1), latest: issuedToken{text: token, renewAt: time.Now().AddDate(100, 0, 0)}}
}

type issuedToken struct {
	text    string
	renewAt time.Time // when to get a new token, on the local clock
	// standInUntil is when a stand-in token ends. It is zero for a token of the control plane.
	standInUntil time.Time
}

// token returns the cached token, or a new one if that is due or equals rejected. If the control
// plane is unreachable, it returns a stand-in token, or else the old token, which the broker accepts
// until its grace ends.
func (c *credential) token(ctx context.Context, rejected string) (issuedToken, error) {
	if err := c.lock(ctx); err != nil {
		return issuedToken{}, err
	}
	defer c.unlock()
	if c.latest.text == rejected {
		c.latest = issuedToken{}
	}
	return c.current(ctx)
}

// refresh is like [credential.token], but an exchange that began before the call does not count. Adding a
// grant revokes no token, so the cached one may lack it. Concurrent callers share an exchange.
func (c *credential) refresh(ctx context.Context) error {
	before := c.exchanges.Load()
	if err := c.lock(ctx); err != nil {
		return err
	}
	defer c.unlock()
	if c.exchanges.Load() == before {
		c.latest.renewAt = time.Time{}
		if _, denied := errors.AsType[deniedError](c.failure); denied {
			c.failedAt = time.Time{}
		}
	}
	_, err := c.current(ctx)
	return err
}

// current implements [credential.token]. The caller holds turn.
func (c *credential) current(ctx context.Context) (issuedToken, error) {
	if time.Now().Before(c.latest.renewAt) {
		return c.latest, nil
	}
	v, genuine := c.proof.verify(ctx)
	if !genuine || !v.Outage { // during a known outage, a verified key does not wait for an exchange
		c.renew(ctx, v.Life > 0 || c.latest.text != "")
		if c.failure == nil {
			return c.latest, nil
		}
		if _, denied := errors.AsType[deniedError](c.failure); denied || (errors.Is(c.failure, code.Overloaded) && c.latest.text == "") {
			return issuedToken{}, c.failure // the control plane knows better than the broker's copy
		}
	}
	switch {
	case v.Expired: // the token grace does not extend the life of a key
		return issuedToken{}, fmt.Errorf("%w: it has expired", errInvalidKey)
	case v.Life > 0:
		return v.standIn()
	case c.latest.text != "":
		return c.latest, nil
	case genuine && v.Outage:
		return issuedToken{}, errors.New("the control plane has been unreachable for longer than cluster.token_grace")
	}
	return issuedToken{}, c.failure
}

// clusterToken is like [credential.token], but never returns a stand-in token, which no other broker
// accepts. The old token of the control plane serves instead, until its grace ends.
func (c *credential) clusterToken(ctx context.Context) (issuedToken, error) {
	t, err := c.token(ctx, "")
	if err != nil || t.standInUntil.IsZero() {
		return t, err
	}
	if err := c.lock(ctx); err != nil {
		return issuedToken{}, err
	}
	defer c.unlock()
	if c.latest.text == "" {
		return issuedToken{}, errors.New("the control plane is unreachable, and this broker has no earlier token for the API key")
	}
	return c.latest, nil
}

func (c *credential) lock(ctx context.Context) error {
	select {
	case c.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *credential) unlock() { <-c.turn }

// renew exchanges the proof, unless that has just failed, and records the outcome. If there is a token
// to fall back on, it waits only briefly.
func (c *credential) renew(ctx context.Context, fallback bool) {
	if time.Since(c.failedAt) < exchangeRetry {
		return
	}
	timed := ctx
	if fallback {
		var cancel context.CancelFunc
		timed, cancel = context.WithTimeout(ctx, exchangePatience)
		defer cancel()
	}
	c.failure = c.exchange(timed)
	if c.failure != nil && ctx.Err() == nil {
		c.failedAt = time.Now() // a caller's own timeout must not delay other connections
	}
}

func (c *credential) exchange(ctx context.Context) error {
	c.exchanges.Add(1)
	t, err := c.proof.exchange(ctx, c.plane)
	if _, denied := errors.AsType[deniedError](err); denied {
		c.latest = issuedToken{}
	}
	if err != nil {
		return err
	}
	c.latest = issuedToken{text: t.Token, renewAt: time.Now().Add(t.Lifetime() * 2 / 3)}
	return nil
}

// controlPlane returns a client that acts with the credential. The caller closes it.
func (c *credential) controlPlane() (*control.Client, error) {
	cfg := c.plane
	cfg.Timeout = protocol.RequestTimeout
	if p, ok := c.proof.(keyProof); ok {
		cfg.APIKey = p.key
		return control.NewClient(cfg)
	}
	ctx, cancel := context.WithTimeout(context.Background(), protocol.LookupTimeout) // an admin request outlives its connection
	defer cancel()
	t, err := c.clusterToken(ctx)
	if err != nil {
		return nil, code.New(code.Unavailable, "%w", err)
	}
	cfg.Token = t.text
	return control.NewClient(cfg)
}
