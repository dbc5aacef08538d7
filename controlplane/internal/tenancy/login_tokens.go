// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"context"
	"fmt"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/token"
)

// This file serves brokers, which check SCRAM proofs and client certificates themselves.

// FindLogin returns a login as last loaded, or the zero value.
func (s *Service) FindLogin(name brokerapi.LoginName) (l brokerapi.Login) {
	s.Store.Cached(func(st *store.State) {
		if found := st.Login(name); !st.Revoked(found.Source) {
			l = found
		}
	})
	return l
}

// FetchLogin is [Service.FindLogin] on the current catalog.
func (s *Service) FetchLogin(ctx context.Context, name brokerapi.LoginName) (brokerapi.Login, error) {
	if err := s.Store.Refresh(ctx); err != nil {
		return brokerapi.Login{}, err
	}
	return s.FindLogin(name), nil
}

// LoginToken issues the token of a login's key. Removing the login revokes it.
func (s *Service) LoginToken(ctx context.Context, ref brokerapi.LoginRef) (out brokerapi.LoginToken, err error) {
	l := s.FindLogin(ref.Name)
	if l.LoginRef != ref { // this instance may lag behind the broker
		if l, err = s.FetchLogin(ctx, ref.Name); err != nil {
			return out, err
		}
	}
	var k catalog.APIKey
	var found bool
	s.Store.Cached(func(st *store.State) { k, found = st.Key(l.KeyID) })
	switch {
	case !found || l.LoginRef != ref:
		return brokerapi.LoginToken{Denial: "the key was revoked, or no longer has this login"}, nil
	case !k.ExpiresAt.IsZero() && !s.Wall().Before(k.ExpiresAt):
		return brokerapi.LoginToken{Denial: fmt.Sprintf("key %s/%s expired at %s", k.Tenant, k.Name, k.ExpiresAt.Format(time.RFC3339))}, nil
	}
	if k.Node != "" { // the client may be on any host
		s.elsewhere.Store(k.ID, true)
	}
	s.recordUse(k.ID)
	out.Token, out.ExpiresAt, err = s.Issuer.IssueFor(token.Claims{
		Subject: k.Subject(), Name: k.Name, Tenant: k.Tenant, Grants: k.Grants, ExpiresAt: k.ExpiresAt, Sources: []string{ref.Source},
	}, k.Roles)
	return out, err
}
