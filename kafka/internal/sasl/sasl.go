// SPDX-License-Identifier: Apache-2.0

// Package sasl decodes the messages of SASL mechanisms, and checks SCRAM's proofs. It does no I/O. Its errors
// never quote a message, which may hold a secret, and may be shown to the client.
package sasl

import (
	"errors"
	"strings"

	"margay.dev/wire/control"
)

// The names of the mechanisms.
const (
	Plain       = "PLAIN"
	SCRAM256    = "SCRAM-SHA-256"
	SCRAM512    = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
)

// Scope is the namespace that a client logs in to.
type Scope struct{ Tenant, Namespace string }

// splitPair splits two valid names with a slash between them.
func splitPair(text string) (first, second string, ok bool) {
	first, second, _ = strings.Cut(text, "/")
	return first, second, control.ValidName(first) && control.ValidName(second)
}

// ParsePlain decodes the message of RFC 4616.
func ParsePlain(message string) (scope Scope, apiKey string, err error) {
	actAs, rest, _ := strings.Cut(message, "\x00")
	name, apiKey, _ := strings.Cut(rest, "\x00")
	tenant, namespace, ok := splitPair(name)
	if !ok || (actAs != "" && actAs != name) {
		return scope, "", errors.New("the user name must be TENANT/NAMESPACE, such as default/default")
	}
	if !strings.HasPrefix(apiKey, control.APIKeyPrefix) {
		return scope, "", errors.New("the password must be an API key, which starts with " + control.APIKeyPrefix)
	}
	return Scope{tenant, namespace}, apiKey, nil
}

// Bearer is the message of OAUTHBEARER.
type Bearer struct {
	Token string
	Scope Scope // from the extension "namespace"; zero if that is absent
	// ProviderTenant and Provider are from the extension "provider". They are empty if that is absent.
	ProviderTenant, Provider string
}

// ParseBearer decodes the initial response of RFC 7628. It ignores unknown extensions, as that requires, and the
// authorization identity, because the token alone decides who the client is.
func ParseBearer(message string) (b Bearer, err error) {
	header, pairs, _ := strings.Cut(message, "\x01")
	if !strings.HasPrefix(header, "n,") && !strings.HasPrefix(header, "y,") {
		return b, errors.New("the OAUTHBEARER message is malformed")
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		key, value, _ := strings.Cut(pair, "=")
		first, second, isPair := splitPair(value)
		switch key {
		case "auth":
			if token, ok := control.BearerToken(value); ok {
				b.Token = token
			}
		case "namespace":
			if !isPair {
				return b, errors.New("the extension namespace must be TENANT/NAMESPACE, such as default/default")
			}
			b.Scope = Scope{first, second}
		case "provider":
			if !isPair {
				return b, errors.New("the extension provider must be TENANT/PROVIDER, such as acme/sso")
			}
			b.ProviderTenant, b.Provider = first, second
		}
	}
	if strings.Count(b.Token, ".") != 2 {
		return b, errors.New("the bearer token must be a JWT, such as `margay token` prints; an API key needs PLAIN or SCRAM")
	}
	return b, nil
}
