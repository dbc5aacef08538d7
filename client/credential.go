// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// TokenSource returns a token and its expiry time, or the zero time if that is unknown. The client
// calls it again halfway to the expiry, and if a broker rejects the token. An error of class
// [Fatal] ends a connection attempt. The context ends after at most a minute.
type TokenSource func(ctx context.Context) (token string, expires time.Time, err error)

// freshMargin is the remaining life below which a cached token is renewed before use.
const freshMargin = 5 * time.Second

// sourceTimeout bounds one call to a token source, so that a call that hangs does not prevent all
// later renewals.
const sourceTimeout = time.Minute

// renewalPatience is how long a connection attempt waits for a new token before it presents the old one.
const renewalPatience = time.Second

// fixedToken is a credential that cannot be renewed.
type fixedToken string

func (t fixedToken) Token(context.Context) (string, time.Time, error) {
	return string(t), time.Time{}, nil
}

func (t fixedToken) Renew(context.Context, string) (string, time.Time, error) {
	return string(t), time.Time{}, nil
}

// cachedCredential shares a source's tokens among a client's connections, so that reconnecting does
// not call the source.
type cachedCredential struct {
	source TokenSource
	gate   chan struct{} // serializes calls to the source
	// rejected is set from the time that the source refuses the key until it issues a token again.
	rejected atomic.Bool
	failure  atomic.Pointer[code.Error] // the source's last error while a caller waited
	// down is set from a renewal that Token gave up on until the source issues a token again.
	down atomic.Bool

	mu      sync.Mutex
	token   string
	expires time.Time
}

func newCachedCredential(source TokenSource) *cachedCredential {
	return &cachedCredential{source: source, gate: make(chan struct{}, 1)}
}

func (c *cachedCredential) cached() (token string, expires time.Time, fresh bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fresh = c.token != "" && (c.expires.IsZero() || time.Until(c.expires) > freshMargin)
	return c.token, c.expires, fresh
}

// Token returns the token for a new connection. If the source is unavailable, that is the last one,
// even if it has expired: a broker accepts it during an outage of the control plane, and otherwise
// the caller renews it.
func (c *cachedCredential) Token(ctx context.Context) (string, time.Time, error) {
	token, expires, fresh := c.cached()
	switch {
	case token == "":
		return c.Renew(ctx, token)
	case fresh || (c.down.Load() && !c.rejected.Load()):
		return token, expires, nil
	}
	ctx, cancel := context.WithTimeout(ctx, renewalPatience)
	defer cancel()
	next, until, err := c.Renew(ctx, token)
	switch {
	case err == nil:
		return next, until, nil
	case code.From(err).Class != code.ClassFatal:
		c.down.Store(true)
	case !time.Now().Before(expires):
		return "", time.Time{}, err
	}
	return token, expires, nil
}

func (c *cachedCredential) Renew(ctx context.Context, old string) (string, time.Time, error) {
	select {
	case c.gate <- struct{}{}:
		defer func() { <-c.gate }()
	case <-ctx.Done():
		return "", time.Time{}, ctx.Err()
	}
	if token, expires, fresh := c.cached(); fresh && token != old {
		return token, expires, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	token, expires, err := c.source(ctx)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); err == nil || (errors.Is(err, code.Unauthenticated) && !untrusted) {
		c.rejected.Store(err != nil)
	}
	if err != nil {
		if ctx.Err() == nil {
			c.failure.Store(code.From(err))
		}
		return "", time.Time{}, err
	}
	c.down.Store(false)
	c.mu.Lock()
	defer c.mu.Unlock()
	if token != c.token {
		c.token, c.expires = token, localExpiry(token, expires, time.Now())
	}
	return c.token, c.expires, nil
}

// renews reports whether a new token may cure an authentication failure. It does not once the
// API key has been revoked or has expired.
func (c *Client) renews() bool {
	cached, ok := c.cfg.credential.(*cachedCredential)
	return ok && !cached.rejected.Load()
}

// localExpiry returns when a token received at now expires by the local clock, which may differ
// from the issuer's. The stated time is used if it is plausible, since the source may have cached
// the token. Otherwise the token's lifetime counts from now.
func localExpiry(token string, stated, now time.Time) time.Time {
	life := lifetime(token)
	if left := stated.Sub(now); life <= 0 || (left > 0 && left < life) {
		return stated
	}
	return now.Add(life)
}

// lifetime returns the time between a JWT's issue and its expiry, or zero if that is unknown.
func lifetime(token string) time.Duration {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return 0
	}
	var claims struct{ Iat, Exp int64 }
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil || claims.Iat == 0 {
		return 0
	}
	return time.Duration(claims.Exp-claims.Iat) * time.Second
}

// apiKeySource exchanges an API key at the control plane.
func apiKeySource(hc *control.Client) TokenSource {
	return func(ctx context.Context) (string, time.Time, error) {
		// Idle connections from many clients would exhaust the control plane's connection limit.
		defer hc.Close()
		t, err := hc.Exchange(ctx)
		return t.Token, t.ExpiresAt, err
	}
}

// tokenError reports that the control plane issued no token, so that no broker was dialed.
type tokenError struct {
	address string
	cause   error
}

func (e *tokenError) Error() string { return "get a token from the control plane at " + e.address }
func (e *tokenError) Unwrap() error { return e.cause }

// ControlPlane returns the address that was asked. The command line uses it in its report.
func (e *tokenError) ControlPlane() string { return e.address }

// blameControlPlane rewrites the error of a first connection attempt if the API key was never
// exchanged. The code and class stay the same.
func (c *Client) blameControlPlane(err error) error {
	cached, ok := c.cfg.credential.(*cachedCredential)
	if !ok || c.http == nil {
		return err
	}
	if token, _, _ := cached.cached(); token != "" {
		return err
	}
	why, e := "no response in time", code.From(err)
	if last := cached.failure.Load(); last != nil {
		why = last.Message
	}
	out := code.New(e.Code, "%w: %s", &tokenError{c.cfg.httpURL, err}, why).WithClass(e.Class).Retry(e.RetryAfter)
	out.Details = e.Details
	return out
}
