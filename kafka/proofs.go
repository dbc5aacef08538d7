// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/sasl"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// proof is what a client has logged in with. A [credential] turns it into tokens.
type proof interface {
	// id is equal for the proofs that may share tokens. It may be a secret.
	id() string
	// verify checks the proof without the control plane.
	verify(ctx context.Context) (_ VerifiedKey, genuine bool)
	// exchange returns a token that every broker accepts. If the proof is not valid, the error is a deniedError.
	exchange(ctx context.Context, plane control.ClientConfig) (control.TokenResponse, error)
}

// isUnauthenticated reports whether the control plane has refused a credential.
func isUnauthenticated(err error) bool {
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err) // that fault is not the client's
	return errors.Is(err, code.Unauthenticated) && !badCertificate
}

// isThrottledRefusal reports whether the control plane has refused a credential after many others. It
// counts them by address, which all clients of a broker share.
func isThrottledRefusal(err error) bool {
	return errors.Is(err, code.TooManyFailedLogins)
}

// keyProof is an API key.
type keyProof struct {
	keys KeyVerifier
	key  string
}

func (p keyProof) id() string { return "key " + p.key }

func (p keyProof) verify(context.Context) (VerifiedKey, bool) { return p.keys.VerifyKey(p.key) }

func (p keyProof) exchange(ctx context.Context, plane control.ClientConfig) (t control.TokenResponse, err error) {
	plane.APIKey = p.key
	client, err := control.NewClient(plane)
	if err != nil {
		return t, err
	}
	defer client.Close()
	t, err = client.Exchange(ctx)
	switch {
	case isUnauthenticated(err), isThrottledRefusal(err):
		return t, errInvalidKey
	case err != nil:
		return t, fmt.Errorf("exchange the API key: %w", err)
	}
	return t, nil
}

// loginProof stands for a SCRAM proof or a certificate that the listener has already checked.
type loginProof struct {
	directory Directory
	ref       brokerapi.LoginRef
}

func (p loginProof) id() string { return "login " + p.ref.Source }

func (p loginProof) verify(context.Context) (VerifiedKey, bool) {
	l, v := p.directory.KnownLogin(p.ref.Name)
	if l.LoginRef != p.ref { // the name may be another key's now
		return VerifiedKey{}, false
	}
	return v, true
}

func (p loginProof) exchange(ctx context.Context, _ control.ClientConfig) (control.TokenResponse, error) {
	t, err := p.directory.LoginToken(ctx, p.ref)
	switch {
	case err != nil:
		return control.TokenResponse{}, fmt.Errorf("get a token for %s: %w", p.ref.Name, err)
	case t.Denial != "":
		return control.TokenResponse{}, fmt.Errorf("%w: %s: %s", errInvalidKey, p.ref.Name, t.Denial)
	}
	return control.TokenResponse{Token: t.Token, ExpiresAt: t.ExpiresAt}, nil
}

// tokenProof is a token of Margay, which needs no control plane.
type tokenProof struct {
	broker Broker
	token  string
}

func (p tokenProof) id() string { return "token " + p.token }

func (p tokenProof) verify(context.Context) (VerifiedKey, bool) {
	_, err := p.broker.Verify(p.token)
	return VerifiedKey{}, err == nil
}

func (p tokenProof) exchange(context.Context, control.ClientConfig) (control.TokenResponse, error) {
	claims, err := p.broker.Verify(p.token)
	if err != nil {
		return control.TokenResponse{}, fmt.Errorf("%w: %w", errInvalidToken, err)
	}
	return control.TokenResponse{Token: p.token, ExpiresAt: claims.ExpiresAt}, nil
}

// idTokenProof is a token of an OpenID Connect provider. If the client has named none, the token's issuer selects it.
type idTokenProof struct {
	directory Directory
	sasl.Bearer
	hasAudience bool // not verified; only for the text of a denial
}

// denial gives advice that follows from the client's own message, and so reveals no provider.
func (p idTokenProof) denial() deniedError {
	text := errInvalidIDToken
	if !p.hasAudience {
		text += "; it has no audience (aud), so its provider needs --audience-claim"
	}
	if p.Provider == "" {
		text += "; unless its issuer and audience select a single provider, it needs the extension provider=TENANT/PROVIDER"
	}
	return text
}

func (p idTokenProof) id() string {
	return "id token " + p.ProviderTenant + "/" + p.Provider + " " + p.Token
}

func (p idTokenProof) verify(ctx context.Context) (VerifiedKey, bool) {
	v, err := p.check(ctx)
	return v, err == nil
}

// check waits only briefly, because a firewall may let none but the control plane reach the issuer.
func (p idTokenProof) check(ctx context.Context) (VerifiedKey, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangePatience)
	defer cancel()
	return p.directory.VerifyIDToken(ctx, p.ProviderTenant, p.Provider, p.Token)
}

func (p idTokenProof) exchange(ctx context.Context, plane control.ClientConfig) (t control.TokenResponse, err error) {
	client, err := control.NewClient(plane)
	if err != nil {
		return t, err
	}
	defer client.Close()
	t, err = client.Tenancy().ExchangeIDToken(ctx, p.ProviderTenant, p.Provider, p.Token)
	switch {
	case isUnauthenticated(err), errors.Is(err, code.Overloaded): // the second follows many invalid tokens
		_, cause := p.check(ctx) // the control plane gives its callers no cause
		if cause == nil && !isUnauthenticated(err) {
			return t, err
		}
		return t, fmt.Errorf("%w: %.500s", p.denial(), cmp.Or(cause, err).Error())
	case errors.Is(err, code.PermissionDenied): // the token is genuine, so its user may know why
		return t, deniedError(code.From(err).Message)
	case err != nil:
		return t, fmt.Errorf("exchange the ID token: %w", err)
	}
	return t, nil
}

const (
	// exchangePatience limits an exchange if there is a token to fall back on. A control plane that
	// hangs must not use up the time for a login.
	exchangePatience = 2 * time.Second
	// standInRenewal is how long a stand-in token is used before the control plane is tried again.
	standInRenewal = 30 * time.Second
)

// KeyVerifier is the part of a [Broker] that verifies API keys. While the control plane is
// unreachable, logins then use stand-in tokens, which the broker signs for itself.
type KeyVerifier interface {
	// VerifyKey reports false if the key is unknown to the broker, wrong or revoked. It does no I/O.
	VerifyKey(apiKey string) (VerifiedKey, bool)
}

// VerifiedKey describes an API key that a [KeyVerifier] knows.
type VerifiedKey struct {
	// Expired reports that the key has expired.
	Expired bool
	// Outage reports that the broker has lost contact with the control plane.
	Outage bool
	// Life is the time until the key expires or the token grace ends. It may be negative.
	Life time.Duration
	// Token returns a stand-in token that lasts for Life.
	Token func() (string, error)
}

// noKeys is a [KeyVerifier] that knows no key.
type noKeys struct{}

func (noKeys) VerifyKey(string) (VerifiedKey, bool) { return VerifiedKey{}, false }

// standIn returns a stand-in token for a key whose Life is positive.
func (v VerifiedKey) standIn() (issuedToken, error) {
	text, err := v.Token()
	if err != nil {
		return issuedToken{}, fmt.Errorf("sign a stand-in token: %w", err)
	}
	now := time.Now()
	return issuedToken{text: text, renewAt: now.Add(min(standInRenewal, v.Life)), standInUntil: now.Add(v.Life)}, nil
}
