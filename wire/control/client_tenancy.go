// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/code"
)

// Resources is a collection of named resources in the API. Methods that take a version fail with
// [code.Conflict] unless it is zero or the resource's current one.
type Resources[Spec, Doc any] interface {
	// Create creates a resource. If an identical one exists, Create returns it, unless it is an API key.
	// If the name is taken otherwise, it returns [code.AlreadyExists].
	Create(ctx context.Context, spec Spec) (Doc, error)
	// Get returns a resource, or [code.NotFound].
	Get(ctx context.Context, name string) (Doc, error)
	// All iterates over the resources in order of name. An error is the last element.
	All(ctx context.Context) iter.Seq2[Doc, error]
	// Delete deletes a resource. If it is in use, Delete returns [code.Conflict].
	Delete(ctx context.Context, name string, version uint64) error
}

// MutableResources is a collection whose resources can be replaced.
type MutableResources[Spec, Doc any] interface {
	Resources[Spec, Doc]
	// Replace replaces an existing resource. The spec must have the same name.
	Replace(ctx context.Context, name string, version uint64, spec Spec) (Doc, error)
}

// resources implements [MutableResources]. No signature may name it, or each package that holds a
// [Client] would compile its methods again.
type resources[Spec, Doc any] struct {
	client *Client
	path   string
}

func (r resources[Spec, Doc]) Create(ctx context.Context, spec Spec) (Doc, error) {
	return fetch[Doc](ctx, r.client, http.MethodPost, r.path, 0, spec)
}

func (r resources[Spec, Doc]) Get(ctx context.Context, name string) (Doc, error) {
	return fetch[Doc](ctx, r.client, http.MethodGet, r.path+pathLevel(name), 0, nil)
}

func (r resources[Spec, Doc]) All(ctx context.Context) iter.Seq2[Doc, error] {
	return allPages[Doc](ctx, r.client, r.path+"?limit=1000")
}

func (r resources[Spec, Doc]) Delete(ctx context.Context, name string, version uint64) error {
	return r.client.do(ctx, http.MethodDelete, r.path+pathLevel(name), ifMatch(version), nil, nil)
}

func (r resources[Spec, Doc]) Replace(ctx context.Context, name string, version uint64, spec Spec) (Doc, error) {
	return fetch[Doc](ctx, r.client, http.MethodPut, r.path+pathLevel(name), version, spec)
}

func fetch[T any](ctx context.Context, c *Client, method, path string, version uint64, in any) (out T, err error) {
	err = c.do(ctx, method, path, ifMatch(version), in, &out)
	return out, err
}

func allPages[T any](ctx context.Context, c *Client, first string) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for path := first; ; {
			page, err := fetch[Page[T]](ctx, c, http.MethodGet, path, 0, nil)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			path = first + "&cursor=" + url.QueryEscape(page.Next)
		}
	}
}

// pathLevel escapes name as one level of a path. A leading dot is escaped too, so that no proxy
// resolves ".." to another resource.
func pathLevel(name string) string {
	return strings.Replace("/"+url.PathEscape(name), "/.", "/%2E", 1)
}

func tenantPath(tenant string) string { return "/v1/tenants" + pathLevel(tenant) }

// scopePath returns the path of a tenant, or of the whole cluster if tenant is empty.
func scopePath(tenant string) string {
	if tenant == "" {
		return "/v1"
	}
	return tenantPath(tenant)
}

// Tenancy manages tenants, credentials, quotas and the audit log. It is safe for concurrent use.
type Tenancy struct{ client *Client }

// Tenancy returns the client's operations on tenants.
func (c *Client) Tenancy() Tenancy { return Tenancy{c} }

// Tenants returns the tenants. Only operators may list, create and delete them.
func (t Tenancy) Tenants() Resources[ScopeSpec, Scope] {
	return resources[ScopeSpec, Scope]{t.client, "/v1/tenants"}
}

// Namespaces returns a tenant's namespaces.
func (t Tenancy) Namespaces(tenant string) Resources[ScopeSpec, Scope] {
	return resources[ScopeSpec, Scope]{t.client, tenantPath(tenant) + "/namespaces"}
}

// Keys returns a tenant's API keys. Deleting a key revokes it and its tokens.
func (t Tenancy) Keys(tenant string) Resources[APIKeySpec, APIKey] {
	return resources[APIKeySpec, APIKey]{t.client, tenantPath(tenant) + "/keys"}
}

// Roles returns a tenant's roles. Removing a grant from a role revokes the tokens that have the role.
func (t Tenancy) Roles(tenant string) MutableResources[RoleSpec, Role] {
	return resources[RoleSpec, Role]{t.client, tenantPath(tenant) + "/roles"}
}

// Providers returns a tenant's OpenID Connect providers. Only operators may change them.
func (t Tenancy) Providers(tenant string) MutableResources[ProviderSpec, Provider] {
	return resources[ProviderSpec, Provider]{t.client, tenantPath(tenant) + "/providers"}
}

// ExchangeIDToken exchanges an ID token from one of a tenant's providers for a Margay token. The
// client needs no credential. It also takes an access token. If tenant and provider are empty, the token's
// issuer selects them.
func (t Tenancy) ExchangeIDToken(ctx context.Context, tenant, provider, idToken string) (out TokenResponse, err error) {
	in := map[string]string{"tenant": tenant, "provider": provider, "id_token": idToken}
	err = t.client.once(ctx, http.MethodPost, tokenPath, "", "", in, &out)
	return out, err
}

// Quota returns the quota of a target, which is a tenant's name or a log's full name.
func (t Tenancy) Quota(ctx context.Context, target string) (QuotaDocument, error) {
	return t.quota(ctx, http.MethodGet, target, 0, nil)
}

// SetQuota replaces the quota of a target; see [Tenancy.Quota]. It checks version as [Resources] do.
func (t Tenancy) SetQuota(ctx context.Context, target string, version uint64, q Quota) (QuotaDocument, error) {
	return t.quota(ctx, http.MethodPut, target, version, q)
}

func (t Tenancy) quota(ctx context.Context, method, target string, version uint64, in any) (QuotaDocument, error) {
	path, err := quotaPath(target)
	if err != nil {
		return QuotaDocument{}, err
	}
	return fetch[QuotaDocument](ctx, t.client, method, path, version, in)
}

func quotaPath(target string) (string, error) {
	levels := strings.Split(target, "/")
	path := tenantPath(levels[0])
	if len(levels) == 3 {
		path += "/namespaces" + pathLevel(levels[1]) + "/logs" + pathLevel(levels[2])
	} else if len(levels) != 1 {
		return "", code.New(code.BadRequest, "quota of %.200q: want TENANT or TENANT/NAMESPACE/LOG", target)
	}
	return path + "/quota", nil
}

const signingKeysPath = "/v1/signing-keys"

// SigningKeys returns the keys that verify tokens, oldest first.
func (t Tenancy) SigningKeys(ctx context.Context) ([]SigningKey, error) {
	return list[SigningKey](ctx, t.client, signingKeysPath)
}

// RotateSigningKey creates the next signing key. Existing tokens stay valid.
func (t Tenancy) RotateSigningKey(ctx context.Context, r Rotation) (SigningKey, error) {
	return fetch[SigningKey](ctx, t.client, http.MethodPost, signingKeysPath, 0, r)
}

// RevokeSigningKey deletes a signing key that is not active, which invalidates the tokens it signed.
func (t Tenancy) RevokeSigningKey(ctx context.Context, id string) error {
	return t.client.do(ctx, http.MethodDelete, signingKeysPath+pathLevel(id), "", nil, nil)
}

// Audit iterates over a tenant's audit entries whose ID is above after, oldest first. If tenant is
// empty, it covers the whole cluster. An error is the last element.
func (t Tenancy) Audit(ctx context.Context, tenant string, after uint64) iter.Seq2[AuditEntry, error] {
	return t.FindAudit(ctx, tenant, AuditFilter{After: after})
}

// AuditRetention returns the bounds of the audit log.
func (t Tenancy) AuditRetention(ctx context.Context) (AuditRetention, error) {
	return fetch[AuditRetention](ctx, t.client, http.MethodGet, "/v1/audit/retention", 0, nil)
}

// SetAuditRetention changes the bounds of the audit log. Entries beyond them are deleted.
func (t Tenancy) SetAuditRetention(ctx context.Context, r AuditRetention) error {
	return t.client.do(ctx, http.MethodPut, "/v1/audit/retention", "", r, nil)
}

// Export returns the configuration of a tenant, or of all tenants if tenant is empty.
func (t Tenancy) Export(ctx context.Context, tenant string) (Manifest, error) {
	return fetch[Manifest](ctx, t.client, http.MethodGet, scopePath(tenant)+"/export", 0, nil)
}

// Diff validates m and returns what [Tenancy.Apply] would change.
func (t Tenancy) Diff(ctx context.Context, m Manifest) (Diff, error) {
	return t.apply(ctx, m, "dry_run=true")
}

// Apply creates and updates the resources in m, and deletes nothing. If digest is neither empty nor
// that of the current [Diff], it changes nothing and returns [code.Conflict]. An interrupted call
// may have made some of the changes; repeating it makes the rest.
//
// If m omits a setting that an existing role, provider or quota has, the error is [code.BadRequest]. A list that is
// empty but not nil removes its setting, and a zero [Quota] removes all limits. To remove any other setting, use
// [MutableResources.Replace] or [Tenancy.SetQuota].
func (t Tenancy) Apply(ctx context.Context, m Manifest, digest string) (Diff, error) {
	return t.apply(ctx, m, "digest="+url.QueryEscape(digest))
}

// DiffMovingKeys is like [Tenancy.Diff], but lets m add shards to logs; see [LogPatch.MoveKeys].
func (t Tenancy) DiffMovingKeys(ctx context.Context, m Manifest) (Diff, error) {
	return t.apply(ctx, m, "dry_run=true&move_keys=true")
}

// ApplyMovingKeys is like [Tenancy.Apply], but lets m add shards to logs; see [LogPatch.MoveKeys].
func (t Tenancy) ApplyMovingKeys(ctx context.Context, m Manifest, digest string) (Diff, error) {
	return t.apply(ctx, m, "move_keys=true&digest="+url.QueryEscape(digest))
}

func (t Tenancy) apply(ctx context.Context, m Manifest, query string) (Diff, error) {
	var tenant string
	if len(m.Tenants) == 1 { // its administrators may apply it too
		tenant = m.Tenants[0].Name
	}
	return fetch[Diff](ctx, t.client, http.MethodPost, scopePath(tenant)+"/apply?"+query, 0, withEmptyLists(m))
}

// WarningAuditOutbox is the [StatusWarning.Name] for a broker whose audit spool is full or cannot be written.
const WarningAuditOutbox = "audit_outbox"

// AuditFilter selects the audit entries that match all of its fields. The zero value selects every entry.
type AuditFilter struct {
	After uint64    // the entries have a greater ID
	Since time.Time // the entries are from this time or later
	// Actor is a caller's "tenant/name", or its name in any tenant.
	Actor  string
	Action string
	// Log selects the entries about a log, and about its groups, cursors, schedules and Kafka offsets.
	// It is a full name, "namespace/name" in any tenant, or a name in any namespace.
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
	if f.Log == "" {
		return true
	}
	return slices.ContainsFunc(e.logs(), func(log string) bool {
		return strings.HasSuffix("/"+StoredName(log), "/"+StoredName(f.Log))
	})
}

// logs returns the full names of the logs that an entry is about.
func (e *AuditEntry) logs() []string {
	isKind := func(kind string) bool { return kind == "log" || kind == "stream" || kind == "cache" || kind == "queue" }
	path, isPath := strings.CutPrefix(e.Resource, "/v1/tenants/")
	if _, kind, _ := strings.Cut(e.Action, "-"); !isPath && isKind(kind) { // a step of a manifest
		return []string{e.Resource}
	}
	// The elements are TENANT, "namespaces", NAMESPACE, a kind's plural, and NAME.
	elements := strings.Split(path, "/")
	if !isPath || len(elements) < 5 || elements[1] != "namespaces" {
		return nil
	}
	var names []string
	switch kind := strings.TrimSuffix(elements[3], "s"); {
	case isKind(kind):
		names = []string{elements[4]}
	case kind == "kafka-group": // it belongs to no log, so only the detail names them
		names = topicsInDetail(e.Detail)
	}
	for i, name := range names {
		names[i] = FullName(elements[0], elements[2], name)
	}
	return names
}

// topicsInDetail returns the topics that the detail of a reset or a deletion of Kafka offsets names.
func topicsInDetail(detail string) (topics []string) {
	for field := range strings.FieldsSeq(detail) {
		switch key, value, _ := strings.Cut(field, "="); key {
		case "log":
			topics = append(topics, value)
		case "offsets", "partitions":
			for item := range strings.SplitSeq(value, ",") {
				// Without the colon, the detail was truncated within the name.
				if topic, _, complete := strings.Cut(item, ":"); complete {
					topics = append(topics, topic)
				}
			}
		}
	}
	return topics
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
