// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"

	"margay.dev/internal/narrow"
	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const howToLogIn = "log in with the user TENANT/NAMESPACE, such as default/default, and an API key as the password"

// user is a client that has logged in to a namespace.
type user struct {
	tenant, namespace string
	claims            *token.Claims
	isCache           func(log string) bool
	narrow            bool // all of its grants in the namespace are limited to some record keys
}

func (u *user) scope() string { return u.tenant + "/" + u.namespace }

// logIn returns a user who may read the namespace.
func (s *Server) logIn(ctx context.Context, r *http.Request) (*user, error) {
	// A page of any site can make a browser post to a loopback address, with the password that it remembers.
	if r.Method != http.MethodGet && r.Header.Get("Origin") != "" {
		return nil, state.Errorf(forbidden, "the registry accepts no %s from a web page", r.Method)
	}
	u := &user{isCache: s.cfg.Broker.IsCache}
	header := r.Header.Get("Authorization")
	if header == "" && s.cfg.Dev {
		u.tenant, u.namespace = control.DefaultTenant, control.DefaultNamespace
		u.claims = &token.Claims{Grants: []token.Grant{{Actions: []token.Action{token.Manage}, Resource: u.scope() + "/*"}}}
		return u, nil
	}
	secret, isBearer := control.BearerToken(header)
	if !isBearer {
		var name string
		name, secret, _ = r.BasicAuth()
		u.tenant, u.namespace, _ = strings.Cut(name, "/")
		// An empty password guesses nothing, so it is no failed login. The CLI sends one before it trusts a plain port.
		if secret == "" || !control.ValidName(u.tenant) || !control.ValidName(u.namespace) {
			return nil, state.Errorf(http.StatusUnauthorized, howToLogIn)
		}
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // addresses without a port share the empty host
	claims, err := s.cfg.Broker.Login(ctx, secret, host)
	if errors.Is(err, code.Unauthenticated) {
		return nil, state.Errorf(http.StatusUnauthorized, "%s: %s", code.From(err).Message, howToLogIn)
	} else if err != nil {
		return nil, err
	}
	u.claims = claims
	if isBearer {
		u.tenant, u.namespace = cmp.Or(claims.Tenant, control.DefaultTenant), control.SoleNamespace(claims.Grants)
	}
	if !u.mayRead() {
		return nil, state.Errorf(forbidden, "the credential grants nothing in %s", u.scope())
	}
	u.narrow = !narrow.AllowsSomeWholeLog(claims, u.tenant, u.namespace, logActions()...)
	return u, nil
}

func logActions() []token.Action {
	return []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage}
}

func (u *user) mayRead() bool {
	// A grant of consume that is limited to keys allows nothing by itself, yet its holder must decode records.
	unlimited := token.Claims{Grants: slices.Clone(u.claims.Grants)}
	for i := range unlimited.Grants {
		unlimited.Grants[i].Keys, unlimited.Grants[i].Except = nil, nil
	}
	return slices.ContainsFunc(logActions(), func(a token.Action) bool { return unlimited.AllowsSome(a, u.tenant, u.namespace) })
}

// logOf returns the log that a subject TOPIC-key or TOPIC-value belongs to, and the claims to check it with. The log
// need not exist. It is empty for any other subject.
func (u *user) logOf(subject string) (log string, _ *token.Claims) {
	topic, ok := strings.CutSuffix(subject, "-value")
	if !ok {
		topic, ok = strings.CutSuffix(subject, "-key")
	}
	if !ok || (!control.ValidName(topic) && !control.ValidKafkaName(topic)) {
		return "", u.claims
	}
	log = control.FullName(u.tenant, u.namespace, control.StoredName(topic))
	return log, u.claims.Naming(log, control.FullName(u.tenant, u.namespace, topic))
}

// mayRegister requires a grant on the whole log, because a schema binds the producers of all keys.
func (u *user) mayRegister(subject string) error {
	log, claims := u.logOf(subject)
	if log == "" {
		onSomeLog := func(a token.Action) bool { return claims.AllowsSome(a, u.tenant, u.namespace) }
		if !onSomeLog(token.Publish) && !onSomeLog(token.Write) && !onSomeLog(token.Manage) {
			return state.Errorf(forbidden, "registering subject %q needs publish on some log of %s", subject, u.scope())
		}
		return nil
	}
	writes := claims.Allows(token.Write, log) && u.isCache(log)
	if !writes && !claims.AllowsKey(token.Publish, log, nil) && !claims.Allows(token.Manage, log) {
		return state.Errorf(forbidden, "registering subject %q needs publish on all keys of %s", subject, log)
	}
	return nil
}

// mayAddVersion checks a registration that is no repeat, after mayRegister. A shared subject binds the producers
// of all keys too, but a serializer that is limited to some must be able to repeat its registration.
func (u *user) mayAddVersion(subject string) error {
	log, _ := u.logOf(subject)
	if log == "" && !narrow.AllowsSomeWholeLog(u.claims, u.tenant, u.namespace, token.Publish, token.Write, token.Manage) {
		return state.Errorf(forbidden, "a new version of subject %q needs publish on all keys of some log of %s: register it with such a key",
			subject, u.scope())
	}
	return nil
}

// mayManage checks an import, a delete or a change of settings. A subject without a log may be shared by all logs, as
// the namespace's settings are.
func (u *user) mayManage(subject string) error {
	log, claims := u.logOf(subject)
	if log = cmp.Or(log, u.scope()+"/*"); !claims.Allows(token.Manage, log) {
		return state.Errorf(forbidden, "the credential does not grant manage on %s", log)
	}
	return nil
}
