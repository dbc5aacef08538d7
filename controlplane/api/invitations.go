// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/invite"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const maxJoinBody = 4 << 10

// joined reports whether the API is that of a joined node, whose catalog has no database.
func (a *API) joined() bool { return a.cfg.Invitations != nil && a.cfg.Invitations.Founder == nil }

func (a *API) registerInvitations() {
	s := a.cfg.Invitations
	if s == nil {
		return
	}
	const tag = "cluster"
	serve(a, route{
		id: "create-invitation", method: http.MethodPost, path: control.InvitationsPath, tag: tag, status: http.StatusCreated,
		summary: "Invite nodes to join. They become fully trusted. A single node becomes a cluster, and restarts its listeners.",
	}, func(ctx context.Context, in *payload[control.InvitationRequest]) (*payload[control.Invitation], error) {
		// A member can read and change everything, so managing is not enough.
		if !claimsOf(ctx).Allows(token.Any, control.BackupResource) {
			return nil, code.New(code.PermissionDenied, "an invitation requires all permissions on the cluster")
		}
		return respond(s.Create(ctx, in.Body))
	})
	serve(a, route{
		id: "list-invitations", method: http.MethodGet, path: control.InvitationsPath, tag: tag, summary: "List the invitations",
	}, func(ctx context.Context, _ *struct{}) (*itemsOutput[control.Invitation], error) {
		all, err := s.List(ctx)
		return items(all), err
	})
	serve(a, route{
		id: "revoke-invitation", method: http.MethodDelete, path: control.InvitationsPath + "/{id}", tag: tag, summary: "Revoke an invitation",
	}, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		return nil, s.Revoke(ctx, of(ctx).param("id"))
	})
}

// JoinHandler redeems invitations. It needs [Config.Invitations], and is not part of the REST API, so
// that no gateway or plain listener ever carries the CA's key.
func (a *API) JoinHandler() http.Handler {
	attempts := newLimiter()
	return a.surround(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		welcome, err := a.redeem(w, r, attempts)
		if err != nil {
			problem := a.failure(r.Context(), err).doc
			problem.RequestID = requestID(r.Context())
			writeProblem(w, problem)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(welcome) // the node repeats its request
	}))
}

func (a *API) redeem(w http.ResponseWriter, r *http.Request, attempts *limiter) (invite.Welcome, error) {
	req := of(r.Context())
	// An attempt is charged before it is judged, so concurrent guesses gain nothing.
	if wait := attempts.take(req.address, a.cfg.Wall()); wait > 0 {
		return invite.Welcome{}, code.New(code.Overloaded, "too many attempts to join have come from this address").Retry(wait)
	}
	var in invite.Request
	if json.NewDecoder(http.MaxBytesReader(w, r.Body, maxJoinBody)).Decode(&in) != nil { // the error may quote the secret
		return invite.Welcome{}, code.New(code.BadRequest, "the body is not a request to join")
	}
	req.intent.Entry = control.AuditEntry{
		Actor: "invitation/" + in.InvitationID(), Tenant: control.DefaultTenant, Address: req.address,
		Action: "join-node", Resource: control.InvitationsPath + "/" + in.InvitationID(), Result: control.AuditOK, RequestID: req.id,
	}
	if isPeer := a.cfg.Invitations.IsPeer; isPeer != nil && isPeer(r) {
		in.FromPeer = true
		req.intent.Entry.Actor, req.intent.Entry.Resource = "peer-secret", "/v1/nodes"
	}
	welcome, err := a.cfg.Invitations.Redeem(store.WithIntent(r.Context(), &req.intent), in)
	if err == nil || errors.Is(err, catalog.ErrUnavailable) { // an outage judges nothing
		attempts.refund(req.address, a.cfg.Wall())
	} else if refusal, ok := errors.AsType[*code.Error](err); ok {
		entry := req.intent.Entry
		entry.Result = refusal.Code.Error()
		a.cfg.Tenancy.Record(entry)
		a.cfg.Logger.Warn("refused a node that asked to join", "request", req.id, "peer", req.address, "error", refusal.Message)
	}
	return welcome, err
}
