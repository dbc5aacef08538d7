// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane/internal/store"
)

// This file holds what the gateway's operations need if they are mounted in front of the API, in the same
// process. The brokers authorize those, with the caller's own credential.

// Authenticate checks the credential of a request for such an operation. A failure counts towards the limit
// of the caller's address, and is audited under the given ids.
func (a *API) Authenticate(r *http.Request, operationID, requestID string) error {
	// Checking changes nothing, so it is audited like a GET. The brokers audit the operation itself.
	req := &request{id: requestID, address: peer(r.RemoteAddr), origin: originOf(r), method: http.MethodGet}
	req.beginEntry(operationID, r.URL.EscapedPath())
	ctx := context.WithValue(r.Context(), requestKey{}, req)
	_, err := a.claims(ctx, r.Header.Get("Authorization"))
	return a.refuse(ctx, err)
}

// ExchangeKey returns a token for an API key and its expiry, as POST /v1/token does.
func (a *API) ExchangeKey(ctx context.Context, apiKey string) (string, time.Time, error) {
	req := &request{id: newID(), method: http.MethodPost}
	req.beginEntry(store.LoginAction, tokenPath)
	ctx = context.WithValue(ctx, requestKey{}, req)
	t, err := a.exchangeKey(ctx, apiKey)
	return t.Token, t.ExpiresAt, a.refuse(ctx, err)
}

// refuse audits a failed request, and returns what its caller may learn of err. It does nothing if err is nil.
func (a *API) refuse(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	problem := a.failure(ctx, err).doc
	of(ctx).problem = problem.Code
	a.endEntry(of(ctx))
	return problem.Err()
}

// Connect returns a client of the registered brokers, whichever those are over its life. The options must
// include a credential. It requires [Config.DataPlane] and [Config.Cluster].
func (a *API) Connect(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	source := client.WithSeedSource(func(ctx context.Context) ([]string, error) {
		return a.cfg.DataPlane.Seeds(a.cfg.Cluster.Addresses(ctx)), nil
	})
	return a.cfg.DataPlane.Connect(ctx, Brokers{Nodes: a.cfg.Cluster.Addresses(ctx)}, append(opts, source)...)
}
