// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/audit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// audit runs around every operation. It records each change, failed change and denied request.
func (a *API) audit(ctx huma.Context, next func(huma.Context)) {
	r, _ := humachi.Unwrap(ctx)
	req := of(ctx.Context())
	req.param = ctx.Param
	req.beginEntry(ctx.Operation().OperationID, r.URL.EscapedPath())
	if a.cfg.Tenancy != nil && req.method != http.MethodGet {
		ctx = huma.WithContext(ctx, store.WithIntent(ctx.Context(), &req.intent))
	}
	next(ctx)
	a.endEntry(req)
}

func (r *request) beginEntry(operationID, path string) {
	r.intent.Entry = control.AuditEntry{
		Address: r.address, Action: operationID, Resource: fmt.Sprintf("%.400s", path), Result: control.AuditOK, RequestID: r.id,
	}
}

// endEntry records the entry of a request that has ended, if it needs one.
func (a *API) endEntry(r *request) {
	if a.cfg.Tenancy != nil && r.needsEntry() {
		e := r.intent.Entry
		e.Result = cmp.Or(r.problem, e.Result)
		a.cfg.Tenancy.Record(e)
	}
}

// needsEntry reports whether a request that has ended still lacks its audit entry.
func (r *request) needsEntry() bool {
	switch {
	case r.problem == code.Unauthenticated.Error(), r.problem == code.PermissionDenied.Error():
		return true
	case r.method == http.MethodGet, r.preview: // it was not meant to change anything
		return false
	case r.problem != "":
		return true
	default:
		return !r.idempotent && !r.intent.Recorded.Load()
	}
}

// note adds name=value to the detail of the request's audit entry, unless the value is empty. A commit
// stores the entry, so call it before the change if possible.
func (r *request) note(name, value string) {
	if value == "" {
		return
	}
	e := &r.intent.Entry
	e.Detail = audit.CleanDetail(strings.TrimSpace(e.Detail + " " + name + "=" + value))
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

// createGroupID is the operation that workers send at every start.
const createGroupID = "create-group"

// mayShareConnections reports whether a request may reach the brokers with another request's token. Those
// that may do so send no command that brokers audit.
func (r *request) mayShareConnections() bool {
	return r.method == http.MethodGet || r.intent.Entry.Action == createGroupID
}

// callerForBrokers returns the entry whose caller the request's token for the brokers names.
func (r *request) callerForBrokers() *control.AuditEntry {
	if r.mayShareConnections() {
		return &control.AuditEntry{}
	}
	return &r.intent.Entry
}

type auditInput struct {
	PageInput
	Order  string    `query:"order" enum:"oldest,newest" default:"oldest" doc:"Which entries come first, by id"`
	After  uint64    `query:"after" doc:"Return only entries with a greater id"`
	Since  time.Time `query:"since" doc:"Return only entries from this time or later"`
	Actor  string    `query:"actor" doc:"Return only the entries of this caller: tenant/name, or a name in any tenant"`
	Action string    `query:"action" doc:"Return only entries with this action" example:"trim-records"`
	Log    string    `query:"log" doc:"Return only entries about this log, its groups, cursors and schedules: tenant/namespace/name, namespace/name, or a name in any namespace"`
}

func (a *API) registerAudit() {
	const tag, retention = "audit", "/v1/audit/retention"
	t := a.cfg.Tenancy
	list := func(ctx context.Context, in *auditInput) (*payload[control.Page[control.AuditEntry]], error) {
		cursor, err := strconv.ParseUint(cmp.Or(in.Cursor, "0"), 10, 64)
		if err != nil {
			return nil, errInvalidCursor()
		}
		filter := control.AuditFilter{After: in.After, Since: in.Since, Actor: in.Actor, Action: in.Action, Log: in.Log}
		if in.Order == "newest" {
			return respond(t.NewestAudit(ctx, of(ctx).param("tenant"), filter, cmp.Or(cursor, math.MaxUint64), in.Limit))
		}
		filter.After = max(filter.After, cursor)
		return respond(t.Audit(ctx, of(ctx).param("tenant"), filter, in.Limit))
	}
	serve(a, route{
		id: "list-audit", method: http.MethodGet, path: "/v1/audit", tag: tag, summary: "List the audit log",
	}, list)
	serve(a, route{
		id: "list-tenant-audit", method: http.MethodGet, path: tenantPath + "/audit", tag: tag, needs: onTenant(),
		summary: "List a tenant's audit log",
	}, list)
	actions := func(ctx context.Context, _ *struct{}) (*itemsOutput[string], error) {
		all, err := t.AuditActions(ctx, of(ctx).param("tenant"))
		return items(all), err
	}
	serve(a, route{
		id: "list-audit-actions", method: http.MethodGet, path: "/v1/audit/actions", tag: tag,
		summary: "List the actions that occur in the audit log",
	}, actions)
	serve(a, route{
		id: "list-tenant-audit-actions", method: http.MethodGet, path: tenantPath + "/audit/actions", tag: tag, needs: onTenant(),
		summary: "List the actions that occur in a tenant's audit log",
	}, actions)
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
