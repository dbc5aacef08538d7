// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/internal/narrow"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// permissionKey holds an operation's [permission] in its metadata, and the description of that in the
// OpenAPI document.
const permissionKey = "x-permission"

// permission is what an operation requires. The zero value admits only operators.
type permission struct {
	anyone  bool
	admin   bool
	actions []token.Action
	// someKeys also admits a grant that is limited to keys: one of the actions on a log, or publish in a namespace.
	// The handler must apply that limit. Those of [registerOnLog] leave it to the brokers.
	someKeys bool
	// backup also admits the grant backup.
	backup bool
}

// orBackup returns the metadata of an operation that backups and standbys may use too. For nil, the
// other callers are the operators.
func orBackup(others map[string]any) map[string]any {
	p, _ := others[permissionKey].(permission)
	p.backup = true
	return map[string]any{permissionKey: p}
}

// onLog returns the metadata of an operation that needs any one of the actions on the log at
// {tenant}/{namespace}/{name}. If the path has no {name}, the action on any log of the namespace is
// enough, and the handler must check each log. A grant that is limited to some keys does not count.
func onLog(actions ...token.Action) map[string]any {
	return map[string]any{permissionKey: permission{actions: actions}}
}

// onOwnGroups returns the metadata of an operation on groups that a consumer of some keys may use too.
func onOwnGroups() map[string]any {
	return map[string]any{permissionKey: permission{actions: []token.Action{token.Consume, token.Manage}, someKeys: true}}
}

// onOwnKeys returns the metadata of a write that a publisher of some keys may use too.
func onOwnKeys() map[string]any {
	return map[string]any{permissionKey: permission{actions: []token.Action{token.Write, token.Publish}, someKeys: true}}
}

// onOwnSchedules returns the metadata of a listing that a publisher of some keys may use too.
func onOwnSchedules() map[string]any {
	return map[string]any{permissionKey: permission{actions: []token.Action{token.Publish, token.Consume, token.Manage}, someKeys: true}}
}

// onTenant returns the metadata of an operation for operators and the administrators of {tenant}.
func onTenant() map[string]any { return map[string]any{permissionKey: permission{admin: true}} }

// anyToken returns the metadata of an operation whose handler limits the response to the caller.
func anyToken() map[string]any { return map[string]any{permissionKey: permission{anyone: true}} }

func permissionOf(op *huma.Operation) permission {
	p, _ := op.Metadata[permissionKey].(permission)
	return p
}

func (p permission) String() string {
	if p.backup {
		p.backup = false
		return p.String() + " or " + string(token.Backup)
	}
	if p.anyone {
		return "any token"
	}
	if p.admin {
		return string(token.Admin)
	}
	if len(p.actions) == 0 {
		return "operator"
	}
	names := make([]string, len(p.actions))
	for i, a := range p.actions {
		names[i] = string(a)
	}
	return strings.Join(names, " or ")
}

// permitted checks the names in the path, as the handler will see them, and then the permission.
func permitted(ctx huma.Context, claims *token.Claims) error {
	if control.IsSystemLog(control.FullName(ctx.Param("tenant"), ctx.Param("namespace"), ctx.Param("name"))) {
		// Operators may get its settings, as a backup does, and list, move and promote its shards.
		if op := ctx.Operation(); (op.Method == http.MethodGet && strings.HasSuffix(op.Path, "/{name}")) || strings.Contains(op.Path, "/{name}/shards") {
			return permission{backup: permissionOf(op).backup}.check(claims, "", "", "")
		}
	}
	for _, param := range []string{"tenant", "namespace", "name", "role", "key", "provider", "standby"} {
		if v := ctx.Param(param); strings.Contains(ctx.Operation().Path, "{"+param+"}") && !control.ValidName(v) {
			return code.New(code.BadRequest, "%s %.100q is not a valid name: %s", param, v, control.NameRule)
		}
	}
	return permissionOf(ctx.Operation()).check(claims, ctx.Param("tenant"), ctx.Param("namespace"), ctx.Param("name"))
}

func (p permission) check(claims *token.Claims, tenant, namespace, name string) error {
	var allowed bool
	resource := control.FullName(tenant, namespace, name)
	switch {
	case p.anyone, p.backup && claims.Allows(token.Backup, control.BackupResource):
		return nil
	case p.admin && tenant != control.DefaultTenant: // the default tenant holds the operators' keys
		allowed, resource = claims.Administers(tenant), tenant
	case len(p.actions) == 0 && p.backup && !claims.Operator():
		return code.New(code.PermissionDenied, "only operators may do this, and keys with the grant backup: the token does not grant manage on */*/*")
	case len(p.actions) == 0:
		if !claims.Operator() {
			return code.New(code.PermissionDenied, "only operators may do this: the token does not grant manage on */*/*")
		}
		return nil
	case name == "":
		resource += "*"
		allowed = narrow.AllowsSomeWholeLog(claims, tenant, namespace, p.actions...)
		allowed = allowed || (p.someKeys && claims.AllowsSome(token.Publish, tenant, namespace))
	default:
		// A grant that is limited to some keys does not cover the log as a whole.
		allowed = slices.ContainsFunc(p.actions, func(a token.Action) bool { return claims.AllowsKey(a, resource, nil) })
		if p.someKeys && slices.Contains(p.actions, token.Publish) {
			allowed = allowed || claims.Allows(token.Publish, resource)
		} else if p.someKeys {
			allowed = allowed || claims.ConsumeLimits(resource) != nil
		}
	}
	if !allowed {
		p.backup = false // a user of one log should not ask for a grant on all
		return code.New(code.PermissionDenied, "the token does not grant %s on %.200q", p, resource)
	}
	return nil
}
