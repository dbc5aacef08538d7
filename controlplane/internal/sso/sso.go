// SPDX-License-Identifier: Apache-2.0

// Package sso verifies OpenID Connect ID tokens and maps their claims to roles.
package sso

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"margay.dev/wire/control"
)

const (
	fetchTimeout = 10 * time.Second
	maxDocument  = 1 << 20
	// coolDown is the least time between two fetches of a URL. Anyone can present a token with an
	// unknown key id, and each would otherwise cause a fetch.
	coolDown = 5 * time.Second
	// rediscoverAfter bounds how long a key that a reachable provider has withdrawn stays trusted.
	rediscoverAfter = time.Hour
	forgetAfter     = 24 * time.Hour
)

// Check validates a provider's issuer, audience and CA, without contacting it.
func Check(p *control.ProviderSpec) error {
	if u, err := url.Parse(p.Issuer); err != nil || !secure(u) || u.User != nil || u.RawQuery+u.Fragment != "" {
		return errors.New("the issuer must be an https URL without credentials or a query; http is allowed on loopback")
	}
	if p.Audience == "" {
		return errors.New("an audience is required")
	}
	if p.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(p.CA)) {
		return errors.New("the CA holds no PEM certificate")
	}
	return nil
}

func secure(u *url.URL) bool {
	host := u.Hostname()
	return u.Scheme == "https" && host != "" || u.Scheme == "http" && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// Verifiers caches the keys of issuers. The zero value is ready, and safe for concurrent use.
type Verifiers struct {
	mu      sync.Mutex
	issuers map[[2]string]*issuer // by URL and CA
}

type issuer struct {
	client *http.Client
	used   time.Time // guarded by Verifiers.mu

	mu         sync.Mutex
	provider   *oidc.Provider
	discovered time.Time
}

// Verify checks an ID token's signature, issuer, audience and expiry, and returns its user.
func (v *Verifiers) Verify(ctx context.Context, p *control.ProviderSpec, idToken string, wall func() time.Time) (User, error) {
	provider, err := v.issuer(p, wall).discover(ctx, p.Issuer, wall())
	if err != nil {
		return User{}, fmt.Errorf("discover %s: %w", p.Issuer, err)
	}
	verified, err := provider.Verifier(&oidc.Config{ClientID: p.Audience, Now: wall}).Verify(ctx, idToken)
	if err != nil {
		return User{}, err
	}
	var c claims
	if err := verified.Claims(&c); err != nil {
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
		v.issuers[key] = &issuer{client: newClient(p.CA, wall)}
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
	// A caller who disconnects must not waste the one fetch of this cool-down.
	p, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), in.client), address)
	in.mu.Lock()
	defer in.mu.Unlock()
	if err == nil {
		in.provider = p
	} else if in.provider == nil {
		return nil, err
	}
	return in.provider, nil
}

func newClient(ca string, wall func() time.Time) *http.Client {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if ca != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(ca))
	}
	return &http.Client{Timeout: fetchTimeout, Transport: &throttle{next: transport, wall: wall, fetched: map[string]fetch{}}}
}

// throttle is a transport that requires TLS and repeats each outcome for the length of the cool-down.
type throttle struct {
	next http.RoundTripper
	wall func() time.Time

	mu      sync.Mutex       // held during a fetch
	fetched map[string]fetch // by URL
}

type fetch struct {
	ended    time.Time
	response http.Response
	body     []byte
	err      error
}

func (t *throttle) RoundTrip(r *http.Request) (*http.Response, error) {
	if !secure(r.URL) {
		return nil, errors.New("https is required")
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.fetched, func(_ string, f fetch) bool { return t.wall().Sub(f.ended).Abs() >= coolDown })
	f, recent := t.fetched[r.URL.String()]
	if !recent {
		f = t.fetch(r)
		t.fetched[r.URL.String()] = f
	}
	if f.err != nil {
		return nil, f.err
	}
	f.response.Body = io.NopCloser(bytes.NewReader(f.body))
	return &f.response, nil
}

func (t *throttle) fetch(r *http.Request) fetch {
	res, err := t.next.RoundTrip(r)
	if err != nil {
		return fetch{ended: t.wall(), err: err}
	}
	defer res.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, res.Body, maxDocument))
	return fetch{ended: t.wall(), response: *res, body: body, err: err}
}
