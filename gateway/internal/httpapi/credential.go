// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"net/url"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func isAPIKey(s string) bool { return strings.HasPrefix(s, control.APIKeyPrefix) }

// credential returns the request's token or API key. Its errors never quote it.
func (c *call) credential() (string, error) {
	credential, _ := control.BearerToken(c.r.Header.Get("Authorization"))
	if inURL := tokenInURL(c.r.URL); inURL != "" {
		if isAPIKey(inURL) || !c.live() {
			return "", badRequest("access_token takes only a token, and only for SSE and WebSocket: " +
				"use the Authorization header")
		}
		credential = inURL
	}
	if len(credential) > token.MaxSize || (!isAPIKey(credential) && strings.Count(credential, ".") != 2) {
		return "", code.New(code.Unauthenticated,
			"the credential is missing or malformed: send a token or an API key as Authorization: Bearer CREDENTIAL")
	}
	return credential, nil
}

// tokenInURL returns the parameter access_token. Most queries cannot have it, and are not parsed.
func tokenInURL(u *url.URL) string {
	const name = "access_token"
	if !strings.Contains(u.RawQuery, name) && !strings.Contains(u.RawQuery, "%") {
		return ""
	}
	return u.Query().Get(name)
}

// connect returns a client once a broker has accepted the credential. If partial is set, the client's
// reads leave out unavailable shards.
func (p *pool) connect(ctx context.Context, credential string, partial bool) (*client.Client, error) {
	cfg, trust := p.cfg, p.trust
	auth, err := p.authentication(credential)
	if err != nil {
		return nil, err
	}
	opts := []client.Option{auth, client.WithTLSConfig(trust), client.WithDeliveryTimeout(deliveryTimeout)}
	if cfg.Transport != nil {
		opts = append(opts, cfg.Transport)
	}
	if partial {
		opts = append(opts, client.WithPartialReads(cfg.shardWait, func(uint32, error) {}))
	}
	c, err := p.seeds.dial(ctx, credential, opts)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	// The caller is not authenticated yet, so it does not learn the cluster's addresses.
	switch {
	case err == nil:
		return c, nil
	case errors.Is(err, code.Unauthenticated) && !untrusted:
		return nil, code.New(code.Unauthenticated, "the credential is invalid, expired or revoked")
	case errors.Is(err, code.TooMany):
		return nil, code.New(code.TooMany, "the tenant or the broker has reached its limit of connections").
			Retry(time.Second)
	}
	if cfg.management != nil { // it has authenticated the caller, but the cause can name hosts and files
		cfg.Logger.Warn("the control plane cannot connect to the brokers", "error", err)
		return nil, code.New(code.Unavailable, "the control plane cannot connect to the brokers; see its log").Retry(time.Second)
	}
	cfg.Logger.Warn("the gateway cannot connect to the cluster", "error", err)
	return nil, code.New(code.Unavailable, "the gateway cannot connect to the cluster; see its log").Retry(time.Second)
}

// authentication returns the option with which a client presents the credential.
func (p *pool) authentication(credential string) (client.Option, error) {
	if !isAPIKey(credential) {
		return client.WithToken(credential), nil
	}
	if m := p.cfg.management; m != nil {
		return client.WithTokenSource(m.tokenSource(credential)), nil
	}
	plane, err := controlClient(p.cfg, p.trust, credential)
	if err != nil {
		return nil, err
	}
	return client.WithTokenSource(exchangeAt(plane)), nil
}

func exchangeAt(plane *control.Client) client.TokenSource {
	return func(ctx context.Context) (string, time.Time, error) {
		defer plane.Close() // idle connections would use up the control plane's limit
		t, err := plane.Exchange(ctx)
		return t.Token, t.ExpiresAt, refusedExchange(err)
	}
}

// refusedExchange makes the refusal of an invalid key final. The control plane throttles only invalid keys,
// by address. All callers share the gateway's address, and retries would keep others from being verified.
func refusedExchange(err error) error {
	if errors.Is(err, code.TooManyFailedLogins) {
		return code.New(code.Unauthenticated, "the API key is not valid")
	}
	return err
}
