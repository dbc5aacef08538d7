// SPDX-License-Identifier: Apache-2.0

// Package sso verifies the ID tokens and access tokens of OpenID Connect issuers, and maps their claims to roles.
package sso

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"margay.dev/wire/control"
)

const (
	// verifyTimeout bounds a login's wait for the issuer. It is below [control.DefaultTimeout], so that
	// the caller learns the cause.
	verifyTimeout = 4 * time.Second
	// rediscoverAfter bounds how long a key that a reachable provider has withdrawn stays trusted.
	rediscoverAfter = time.Hour
	forgetAfter     = 24 * time.Hour
)

// ErrUnavailable means that a token could not be checked, because the issuer's keys cannot be fetched.
var ErrUnavailable = errors.New("the issuer is unavailable")

// Check validates a provider's issuer, audience and CA, without contacting it.
func Check(p *control.ProviderSpec) error {
	if u, err := url.Parse(p.Issuer); err != nil || !secure(u) || u.User != nil || u.RawQuery+u.Fragment != "" {
		return errors.New("the issuer must be an https URL without credentials or a query; http is allowed on loopback")
	}
	if p.Audience == "" {
		return errors.New("an audience is required")
	}
	if p.AudienceClaim == "aud" || p.AudienceClaim == "iss" {
		return fmt.Errorf("the audience claim is for tokens without aud, and cannot be %s: Cognito's is client_id", p.AudienceClaim)
	}
	if p.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(p.CA)) {
		return errors.New("the CA holds no PEM certificate")
	}
	return nil
}

func secure(u *url.URL) bool {
	host := u.Hostname()
	return (u.Scheme == "https" && host != "") || (u.Scheme == "http" && (host == "localhost" || net.ParseIP(host).IsLoopback()))
}

// Verifiers caches the keys of issuers. The zero value is ready, and safe for concurrent use.
type Verifiers struct {
	mu      sync.Mutex
	issuers map[[2]string]*issuer // by URL and CA
}

type issuer struct {
	fetcher *fetcher
	used    time.Time // guarded by Verifiers.mu

	mu         sync.Mutex
	provider   *oidc.Provider
	discovered time.Time
}

// Verify checks a token's signature, issuer, audience and expiry, and returns its user.
func (v *Verifiers) Verify(ctx context.Context, p *control.ProviderSpec, idToken string, wall func() time.Time) (User, error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	in := v.issuer(p, wall)
	provider, err := in.discover(ctx, p.Issuer, wall())
	if err != nil {
		return User{}, fmt.Errorf("%w: discover %s: %w", ErrUnavailable, p.Issuer, err)
	}
	// The library knows only the audiences of ID tokens, so checkAudience replaces its check.
	verified, err := provider.Verifier(&oidc.Config{SkipClientIDCheck: true, Now: wall}).Verify(ctx, idToken)
	if err != nil {
		// The library wraps no errors. Without the current keys, the token's key may be a new one.
		cause := cmp.Or(ctx.Err(), in.fetcher.failing())
		if cause != nil && strings.HasPrefix(err.Error(), "failed to verify signature") {
			return User{}, fmt.Errorf("%w: fetch the keys of %s: %w", ErrUnavailable, p.Issuer, cause)
		}
		return User{}, err
	}
	var c claims
	if err := verified.Claims(&c); err != nil {
		return User{}, err
	}
	if err := c.checkAudience(p); err != nil {
		return User{}, err
	}
	if err := c.checkKind(p, headerType(idToken)); err != nil {
		return User{}, err
	}
	return c.user(p, verified.Expiry)
}

func (v *Verifiers) issuer(p *control.ProviderSpec, wall func() time.Time) *issuer {
	v.mu.Lock()
	defer v.mu.Unlock()
	key, now := [2]string{p.Issuer, p.CA}, wall()
	if v.issuers == nil {
		v.issuers = map[[2]string]*issuer{}
	}
	if v.issuers[key] == nil {
		maps.DeleteFunc(v.issuers, func(_ [2]string, in *issuer) bool { return now.Sub(in.used) > forgetAfter })
		v.issuers[key] = &issuer{fetcher: newFetcher(p.CA, wall)}
	}
	v.issuers[key].used = now
	return v.issuers[key]
}

// discover returns the provider's configuration. While the provider is down, the last one is used.
func (in *issuer) discover(ctx context.Context, address string, now time.Time) (*oidc.Provider, error) {
	in.mu.Lock()
	known, due := in.provider, in.provider == nil || now.Sub(in.discovered).Abs() > rediscoverAfter
	if due {
		in.discovered = now // only one login waits for a provider that hangs
	}
	in.mu.Unlock()
	if !due {
		return known, nil
	}
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, &http.Client{Transport: in.fetcher, Timeout: fetchTimeout}), address)
	in.mu.Lock()
	defer in.mu.Unlock()
	if err == nil {
		in.provider = p
	} else if in.provider == nil {
		return nil, err
	}
	return in.provider, nil
}

// googleIssuer is the one issuer whose tokens may lack the scheme.
const googleIssuer = "https://accounts.google.com"

// Select returns the name of the only provider that has a token's issuer. If several have it, only one of them
// may have its audience. Select verifies nothing: like a client that names a provider, it only chooses whose
// rules apply. The error is for the log.
func Select(providers iter.Seq2[string, control.ProviderSpec], token string) (string, error) {
	var c claims
	if err := decodePart(token, 1, &c); err != nil {
		return "", err
	}
	issuers := c.values("iss")
	if len(issuers) != 1 {
		return "", errors.New("the token has no issuer (iss)")
	}
	issuer := issuers[0]
	if "https://"+issuer == googleIssuer {
		issuer = googleIssuer
	}
	var ofIssuer, ofAudience []string
	for name, p := range providers {
		if p.Issuer != issuer {
			continue
		}
		ofIssuer = append(ofIssuer, name)
		if c.checkAudience(&p) == nil {
			ofAudience = append(ofAudience, name)
		}
	}
	switch {
	case len(ofIssuer) == 0:
		return "", fmt.Errorf("no provider has the issuer %.200q", issuer)
	case len(ofIssuer) == 1:
		return ofIssuer[0], nil
	case len(ofAudience) == 1:
		return ofAudience[0], nil
	}
	slices.Sort(ofIssuer)
	return "", fmt.Errorf("the providers %.200s have the token's issuer, and %d of them its audience: the client must name one",
		strings.Join(ofIssuer, ", "), len(ofAudience))
}
