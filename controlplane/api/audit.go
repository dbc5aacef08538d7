// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// audit runs around every operation. It records each change, failed change and denied request.
func (a *API) audit(ctx huma.Context, next func(huma.Context)) {
	r, _ := humachi.Unwrap(ctx)
	req := of(ctx.Context())
	req.param = ctx.Param
	req.intent.Entry = control.AuditEntry{
		Address: req.address, Action: ctx.Operation().OperationID, Resource: fmt.Sprintf("%.400s", r.URL.EscapedPath()),
		Result: control.AuditOK, RequestID: req.id,
	}
	if a.cfg.Tenancy == nil {
		next(ctx)
		return
	}
	changes := req.method != http.MethodGet
	if changes {
		ctx = huma.WithContext(ctx, store.WithIntent(ctx.Context(), &req.intent))
	}
	next(ctx)
	denied := req.problem == code.Unauthenticated.Error() || req.problem == code.PermissionDenied.Error()
	if denied || changes && (req.problem != "" || !req.idempotent && !req.intent.Recorded.Load()) {
		e := req.intent.Entry
		e.Result = cmp.Or(req.problem, e.Result)
		a.cfg.Tenancy.Record(e)
	}
}

// identify notes the caller. The audit entry belongs to the caller's tenant, so that a denied request
// does not show the caller's name to the tenant it was aimed at.
func (r *request) identify(c *token.Claims) {
	e := &r.intent.Entry
	e.Actor, e.Subject, e.Tenant = c.Tenant+"/"+cmp.Or(c.Name, c.Subject), c.Subject, c.Tenant
}

// creates adds the name of a new resource to the audit entry. If the resource exists already, the
// request changes nothing, and clients repeat such requests at every start.
func (r *request) creates(name string) {
	if r.idempotent = true; control.ValidName(name) {
		r.intent.Entry.Resource += "/" + name
	}
}

type auditInput struct {
	PageInput
	After uint64 `query:"after" doc:"Return only entries with a greater id"`
}

func (a *API) registerAudit() {
	const tag, retention = "audit", "/v1/audit/retention"
	t := a.cfg.Tenancy
	list := func(ctx context.Context, in *auditInput) (*payload[control.Page[control.AuditEntry]], error) {
		after, err := strconv.ParseUint(cmp.Or(in.Cursor, "0"), 10, 64)
		if err != nil {
			return nil, code.New(code.BadRequest, "invalid cursor: use the next field of the previous page")
		}
		return respond(t.Audit(ctx, of(ctx).param("tenant"), max(after, in.After), in.Limit))
	}
	serve(a, route{
		id: "list-audit", method: http.MethodGet, path: "/v1/audit", tag: tag, summary: "List the audit log, oldest first",
	}, list)
	serve(a, route{
		id: "list-tenant-audit", method: http.MethodGet, path: tenantPath + "/audit", tag: tag, needs: onTenant(),
		summary: "List a tenant's audit log, oldest first",
	}, list)
	serve(a, route{
		id: "get-audit-retention", method: http.MethodGet, path: retention, tag: tag, summary: "Get the audit log's retention",
	}, func(ctx context.Context, _ *struct{}) (*payload[control.AuditRetention], error) {
		return respond(t.AuditRetention(ctx))
	})
	serve(a, route{
		id: "set-audit-retention", method: http.MethodPut, path: retention, tag: tag, summary: "Set the audit log's retention",
	}, func(ctx context.Context, in *payload[control.AuditRetention]) (*payload[control.AuditRetention], error) {
		return in, t.SetAuditRetention(ctx, in.Body)
	})
}
