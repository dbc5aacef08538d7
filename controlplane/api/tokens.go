// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/sso"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	tokenPath = "/v1/token"
	jwksPath  = "/.well-known/jwks.json"
)

// tokenRequest extends [control.TokenRequest] with the OpenID Connect exchange.
type tokenRequest struct {
	APIKey   *string `json:"api_key,omitempty" doc:"The API key" example:"mgk_..."`
	IDToken  *string `json:"id_token,omitempty" doc:"An ID token or access token of an OpenID Connect provider, instead of an API key"`
	Tenant   string  `json:"tenant,omitempty" doc:"With id_token: the tenant to log in to"`
	Provider string  `json:"provider,omitempty" doc:"With id_token: the name of the tenant's provider. Omit both to let the token's issuer select them"`
}

// webKeySet is a JSON Web Key Set of Ed25519 keys (RFC 7517 and RFC 8037).
type webKeySet struct {
	Keys []webKey `json:"keys"`
}

type webKey struct {
	ID        string `json:"kid"`
	Type      string `json:"kty"`
	Curve     string `json:"crv"`
	Algorithm string `json:"alg"`
	Use       string `json:"use"`
	Public    string `json:"x"`
}

func (a *API) registerTokens() {
	tags := []string{"credentials"}
	register(a, huma.Operation{
		OperationID: store.LoginAction, Method: http.MethodPost, Path: tokenPath, Security: open(), Tags: tags,
		Summary:     "Exchange an API key or an ID token for a token",
		Description: "The token is valid for up to 15 minutes, on this API and on the brokers. Failed exchanges are limited per address.",
	}, a.createToken)
	register(a, huma.Operation{
		OperationID: "get-jwks", Method: http.MethodGet, Path: jwksPath, Security: open(), Tags: tags,
		Summary: "Get the public keys that verify tokens",
	}, a.webKeys)
}

func (a *API) createToken(ctx context.Context, in *payload[tokenRequest]) (*payload[control.TokenResponse], error) {
	var out control.TokenResponse
	var err error
	switch r := in.Body; {
	case r.APIKey != nil && r == tokenRequest{APIKey: r.APIKey}:
		if out, err = a.exchangeKey(ctx, *r.APIKey); err == nil {
			of(ctx).intent.Recorded.Store(true) // the key's last use stands in for an audit entry
		}
	case r.APIKey == nil && r.IDToken != nil && (r.Tenant == "") == (r.Provider == "") && a.cfg.Tenancy != nil:
		out, err = a.exchangeIDToken(ctx, r)
	default:
		err = code.New(code.BadRequest, "send either api_key, or id_token with both or neither of tenant and provider")
		return nil, a.failure(ctx, err).status(http.StatusUnprocessableEntity)
	}
	if err != nil {
		return nil, err
	}
	if a.cfg.Members != nil {
		if instances, brokers := a.cfg.Members(); len(instances) > 0 {
			out.Instances, out.Brokers = "https://"+strings.Join(instances, ",https://"), strings.Join(brokers, ",")
		}
	}
	if a.cfg.CA != nil {
		out.CA = a.cfg.CA()
	}
	return respond(out, nil)
}

func (a *API) exchangeKey(ctx context.Context, apiKey string) (out control.TokenResponse, err error) {
	unconfirmed := a.confirm(ctx, func() bool {
		out.Token, out.ExpiresAt, err = a.cfg.Issuer.Exchange(ctx, apiKey)
		_, wellFormed := identity.KeyID(apiKey)
		return !wellFormed || !errors.Is(err, code.Unauthenticated)
	})
	if unconfirmed != nil {
		return out, unconfirmed
	}
	if errors.Is(err, code.Unauthenticated) {
		return out, a.refuseLogin(ctx, "API key", err)
	}
	if err == nil && a.cfg.Tenancy != nil {
		a.cfg.Tenancy.RecordOrigin(ctx, apiKey, of(ctx).origin)
		a.cfg.Tenancy.RecordUse(apiKey) // last, so that its flush includes the origin
	}
	return out, err
}

func (a *API) exchangeIDToken(ctx context.Context, r tokenRequest) (out control.TokenResponse, err error) {
	var claims token.Claims
	var roles []string
	unconfirmed := a.confirm(ctx, func() bool {
		claims, roles, err = a.cfg.Tenancy.Identify(ctx, r.Tenant, r.Provider, *r.IDToken)
		return len(roles) > 0 || errors.Is(err, sso.ErrUnavailable)
	})
	switch {
	case unconfirmed != nil:
		return out, unconfirmed
	case errors.Is(err, sso.ErrUnavailable):
		_ = a.refuseLogin(ctx, "ID token", err) // for its limited logging
		return out, code.New(code.Unavailable, "cannot get the keys of the ID token's issuer; the control plane's log has the reason")
	case err != nil && !errors.Is(err, sso.ErrGroupsOmitted):
		return out, a.refuseIDToken(ctx, r, err)
	}
	if of(ctx).identify(&claims); err != nil {
		return out, code.New(code.PermissionDenied, "user %s has no role: %w", claims.Name, err)
	}
	if len(roles) == 0 {
		return out, code.New(code.PermissionDenied, "user %s is blocked, or no claim maps to a role", claims.Name)
	}
	out.Token, out.ExpiresAt, err = a.cfg.Issuer.IssueFor(claims, roles)
	return out, err
}

// refuseIDToken is [API.refuseLogin] with advice that reveals no provider to a caller without a genuine token.
func (a *API) refuseIDToken(ctx context.Context, r tokenRequest, cause error) error {
	refusal := a.refuseLogin(ctx, "ID token", cause)
	switch {
	case !errors.Is(refusal, code.Unauthenticated):
	case errors.Is(cause, sso.ErrNoAudience):
		return code.New(code.Unauthenticated, "%w", cause)
	case r.Provider == "":
		return code.New(code.Unauthenticated, "the ID token is not valid, or its issuer and audience select no single provider: send tenant and provider")
	}
	return refusal
}

// refuseLogin counts a failed login, and returns an error that does not reveal the cause. Only
// failures are limited: valid credentials from the same address keep working.
func (a *API) refuseLogin(ctx context.Context, credential string, cause error) error {
	req, now := of(ctx), a.cfg.Wall()
	if wait := a.logins.take(req.address, now); wait > 0 {
		return code.New(code.Overloaded, "the %s is not valid, and too many logins from this address have failed", credential).
			WithSubcode(code.TooManyFailedLogins).Retry(wait)
	}
	a.cfg.Logger.Warn("login failed", "request", req.id, "peer", req.address, "error", fmt.Sprintf("%.500s", cause))
	return code.New(code.Unauthenticated, "the %s is not valid", credential)
}

func (a *API) webKeys(context.Context, *struct{}) (*payload[webKeySet], error) {
	var set webKeySet
	for _, k := range a.cfg.Issuer.PublicKeys() {
		set.Keys = append(set.Keys, webKey{
			ID: k.ID, Type: "OKP", Curve: "Ed25519", Algorithm: "EdDSA", Use: "sig", Public: base64.RawURLEncoding.EncodeToString(k.Public),
		})
	}
	return respond(set, nil)
}
