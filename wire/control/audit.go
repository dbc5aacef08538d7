// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"iter"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// WarningAuditOutbox is the [StatusWarning.Name] for a broker whose audit outbox is full or cannot be written.
const WarningAuditOutbox = "audit_outbox"

// AuditFilter selects the audit entries that match all of its fields. The zero value selects every entry.
type AuditFilter struct {
	After uint64    // the entries have a greater ID
	Since time.Time // the entries are from this time or later
	// Actor is a caller's "tenant/name", or its name in any tenant.
	Actor  string
	Action string
	// Log selects the entries about a log, and about its groups, cursors and schedules. It is a full name,
	// "namespace/name" in any tenant, or a name in any namespace.
	Log string
}

// Matches reports whether the filter selects an entry.
func (f *AuditFilter) Matches(e *AuditEntry) bool {
	_, name, _ := strings.Cut(e.Actor, "/")
	switch {
	case e.ID <= f.After, e.Time.Before(f.Since):
		return false
	case f.Actor != "" && f.Actor != e.Actor && f.Actor != name:
		return false
	case f.Action != "" && f.Action != e.Action:
		return false
	}
	return f.Log == "" || strings.HasSuffix("/"+StoredName(e.log()), "/"+StoredName(f.Log))
}

// log returns the full name of the log that an entry is about, or "".
func (e *AuditEntry) log() string {
	isKind := func(kind string) bool { return kind == "log" || kind == "stream" || kind == "cache" || kind == "queue" }
	path, isPath := strings.CutPrefix(e.Resource, "/v1/tenants/")
	if _, kind, _ := strings.Cut(e.Action, "-"); !isPath && isKind(kind) { // a step of a manifest
		return e.Resource
	}
	// The elements are TENANT, "namespaces", NAMESPACE, a kind's plural, and NAME.
	elements := strings.Split(path, "/")
	if !isPath || len(elements) < 5 || elements[1] != "namespaces" || !isKind(strings.TrimSuffix(elements[3], "s")) {
		return ""
	}
	return FullName(elements[0], elements[2], elements[4])
}

// FindAudit is like [Tenancy.Audit] for the entries that a filter selects.
func (t Tenancy) FindAudit(ctx context.Context, tenant string, f AuditFilter) iter.Seq2[AuditEntry, error] {
	query := url.Values{"limit": {"1000"}, "after": {strconv.FormatUint(f.After, 10)}}
	for name, value := range map[string]string{"actor": f.Actor, "action": f.Action, "log": f.Log} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if !f.Since.IsZero() {
		query.Set("since", f.Since.UTC().Format(time.RFC3339Nano))
	}
	return allPages[AuditEntry](ctx, t.client, scopePath(tenant)+"/audit?"+query.Encode())
}
