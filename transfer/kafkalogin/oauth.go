// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"margay.dev/internal/userinput"
)

const tokenEndpoint = "sasl.oauthbearer.token.endpoint.url"

func (s *settings) oauth(j jaas) (sasl.Mechanism, error) {
	if method := s.get("sasl.oauthbearer.method"); method != "" && !strings.EqualFold(method, "oidc") {
		return nil, fmt.Errorf("sasl.oauthbearer.method=%.40q: want oidc", method)
	}
	extensions, err := s.extensions(j)
	if err != nil {
		return nil, err
	}
	token, err := s.tokenSource(j)
	if err != nil {
		return nil, err
	}
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		text, err := token()
		return oauth.Auth{Token: text, Extensions: extensions}, err
	}), nil
}

func (s *settings) extensions(j jaas) (map[string]string, error) {
	extensions := map[string]string{}
	for pair := range strings.FieldsFuncSeq(s.get("sasl.oauthbearer.extensions"), func(r rune) bool { return r == ',' }) {
		name, value, found := strings.Cut(pair, "=")
		if !found {
			return nil, errors.New("sasl.oauthbearer.extensions: want NAME=VALUE pairs, with commas between them")
		}
		extensions[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	for option := range j.options {
		if name, found := strings.CutPrefix(option, "extension_"); found {
			extensions[name] = j.take(option)
		}
	}
	return extensions, nil
}

// tokenSource returns a function that yields a current token.
func (s *settings) tokenSource(j jaas) (func() (string, error), error) {
	endpoint, err := url.Parse(s.get(tokenEndpoint))
	switch {
	case err == nil && endpoint.Scheme == "file":
		path := s.path(cmp.Or(endpoint.Opaque, endpoint.Path))
		return func() (string, error) { // another program may renew the file
			text, err := userinput.ReadText(path)
			return strings.TrimSpace(string(text)), err
		}, nil
	case err != nil || (endpoint.Scheme != "https" && endpoint.Scheme != "http"):
		return nil, errors.New("OAUTHBEARER needs " + tokenEndpoint + ": an HTTP(S) URL, or file:PATH of a token")
	}
	id, idErr := s.either("sasl.oauthbearer.client.id", j, "clientId")
	secret, secretErr := s.either("sasl.oauthbearer.client.secret", j, "clientSecret")
	scope, scopeErr := s.either("sasl.oauthbearer.scope", j, "scope")
	roots, rootsErr := s.roots("https.ca.location")
	if err := cmp.Or(idErr, secretErr, scopeErr, rootsErr); err != nil {
		return nil, err
	}
	if id == "" || secret == "" {
		return nil, errors.New("OAUTHBEARER needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret, or sasl.jaas.config with clientId and clientSecret")
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	ctx := context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{Transport: transport, Timeout: httpTimeout})
	config := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: endpoint.String(), Scopes: strings.Fields(scope)}
	source := oauth2.ReuseTokenSource(nil, expiringTokens(func() (*oauth2.Token, error) { return config.Token(ctx) }))
	return func() (string, error) {
		token, err := source.Token()
		if err != nil {
			return "", fmt.Errorf("get a token from %s: %w", endpoint.Redacted(), err)
		}
		return token.AccessToken, nil
	}, nil
}

// expiringTokens requests tokens, and gives each an expiry. The field expires_in of a response is optional, and
// the library would reuse a token without it for ever.
type expiringTokens func() (*oauth2.Token, error)

func (request expiringTokens) Token() (*oauth2.Token, error) {
	token, err := request()
	if err != nil {
		return nil, err
	}
	var claims jwt.RegisteredClaims
	_, _, _ = jwt.NewParser().ParseUnverified(token.AccessToken, &claims) // an opaque token has no claims
	if exp := claims.ExpiresAt; exp != nil && (token.Expiry.IsZero() || exp.Before(token.Expiry)) {
		token.Expiry = exp.Time
	}
	if token.Expiry.IsZero() { // its life is unknown, so each login gets a new one
		token.Expiry = time.Now()
	}
	return token, nil
}
