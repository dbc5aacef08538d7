// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// open marks an operation that needs no token.
func open() []map[string][]string { return []map[string][]string{} }

func isOpen(op *huma.Operation) bool { return op.Security != nil && len(op.Security) == 0 }

type claimsKey struct{}

func claimsOf(ctx context.Context) *token.Claims {
	if c, ok := ctx.Value(claimsKey{}).(*token.Claims); ok {
		return c
	}
	return &token.Claims{}
}

// authenticate runs before every operation. It checks the credential, then the names, then the
// permission. It does not look up resources, so an unauthorized caller cannot learn whether a
// resource exists.
func (a *API) authenticate(ctx huma.Context, next func(huma.Context)) {
	if isOpen(ctx.Operation()) {
		next(ctx)
		return
	}
	req := of(ctx.Context())
	claims, err := a.claims(ctx.Context(), ctx.Header("Authorization"))
	if err == nil {
		req.identify(claims)
		err = permitted(ctx, useStoredName(ctx, claims))
	}
	if err != nil {
		problem := a.failure(ctx.Context(), err).doc
		req.problem, problem.RequestID = problem.Code, req.id
		_, w := humachi.Unwrap(ctx)
		writeProblem(w, problem)
		return
	}
	req.intent.Entry.Tenant = cmp.Or(ctx.Param("tenant"), claims.Tenant)
	next(huma.WithValue(ctx, claimsKey{}, claims))
}

// claims verifies the bearer credential. An API key is exchanged for each request, so it has the
// grants, revocation and limit on failures of a login.
func (a *API) claims(ctx context.Context, header string) (claims *token.Claims, err error) {
	tok, ok := control.BearerToken(header)
	if !ok {
		return nil, code.New(code.Unauthenticated, "the request carries no token")
	}
	if strings.HasPrefix(tok, control.APIKeyPrefix) {
		login, err := a.exchangeKey(ctx, tok)
		if err != nil {
			return nil, err
		}
		tok = login.Token
	}
	unconfirmed := a.confirm(ctx, func() bool {
		claims, err = a.cfg.Issuer.Verify(tok)
		return !errors.Is(err, token.ErrInvalid) // it may have a new signing key
	})
	switch {
	case unconfirmed != nil:
		return nil, unconfirmed
	case err == nil:
		if a.cfg.Tenancy != nil {
			claims.UseNames(a.cfg.Tenancy.Store)
		}
		return claims, nil
	case errors.Is(err, token.ErrExpired):
		return nil, code.New(code.Unauthenticated, "the token has expired")
	case errors.Is(err, token.ErrRevoked):
		return nil, code.New(code.Unauthenticated, "the token has been revoked")
	}
	return nil, code.New(code.Unauthenticated, "the token is not valid")
}
