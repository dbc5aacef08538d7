// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const tenantPath = "/v1/tenants/{tenant}"

func (a *API) registerTenancy() {
	t := a.cfg.Tenancy
	if t == nil {
		return
	}
	const repeatable = "Repeating the request returns the same resource."
	resources[control.ScopeSpec, control.Scope]{
		store: guardedScopes{t.Tenants(), a}, kind: "tenant", parent: "/v1",
		onCreate: repeatable + " To set it up, continue with create-namespace, set-tenant-quota, create-role and create-key; " +
			"or send a manifest to apply-cluster, and then create the keys.",
		onDelete: "It must have no namespaces, keys, roles or providers.",
	}.register(a)
	resources[control.ScopeSpec, control.Scope]{
		store: guardedScopes{t.Namespaces(), a}, kind: "namespace", parent: tenantPath, read: onTenant(), write: onTenant(),
		onCreate: repeatable, onDelete: "It must have no logs, and no subjects in the schema registry.",
	}.register(a)
	resources[control.RoleSpec, control.Role]{
		store: t.Roles(), replace: t.Roles().Replace, kind: "role", parent: tenantPath, read: onTenant(), write: onTenant(),
		onCreate: repeatable, onDelete: "No key or provider may refer to it.",
		onReplace: "Removing or changing a grant revokes the tokens that have the role.",
		warn:      func(ctx context.Context, r *control.Role) { r.Warnings = a.grantWarnings(ctx, r.Grants) },
	}.register(a)
	resources[control.APIKeySpec, control.APIKey]{
		store: guardedKeys{t.Keys()}, kind: "key", parent: tenantPath, read: onTenant(), write: onTenant(),
		onCreate: "Only this response contains the secret.", onDelete: "Revokes its tokens and ends their connections.",
		warn: func(ctx context.Context, k *control.APIKey) { k.Warnings = a.grantWarnings(ctx, k.Grants) },
	}.register(a)
	a.registerKeyUpdate()
	// Only operators choose the URLs that the control plane fetches.
	resources[control.ProviderSpec, control.Provider]{
		store: t.Providers(), replace: t.Providers().Replace, kind: "provider", parent: tenantPath, read: onTenant(),
		onCreate: "The tenant then accepts ID tokens from this OpenID Connect issuer.", onDelete: "Revokes the tokens issued through it.",
		onReplace: "Any change other than adding mappings or unblocking users revokes the tokens issued through it.",
	}.register(a)
	a.registerQuota("tenant", tenantPath, nil)
	a.registerQuota("log", namespacePath+"/logs/{name}", onTenant())
	a.registerManifest("cluster", "/v1", nil)
	a.registerManifest("tenant", tenantPath, onTenant())
	a.registerSigningKeys()
	a.registerAudit()
}

func (a *API) registerQuota(kind, parent string, write map[string]any) {
	target := func(ctx context.Context) catalog.Name {
		param := of(ctx).param
		return catalog.Name{Tenant: param("tenant"), Namespace: param("namespace"), Name: param("name")}
	}
	serve(a, route{
		id: "get-" + kind + "-quota", method: http.MethodGet, path: parent + "/quota", tag: "quotas", needs: onTenant(),
		summary: "Get the quota of a " + kind,
	}, func(ctx context.Context, _ *conditions) (*getOutput[control.QuotaDocument], error) {
		doc, err := a.cfg.Tenancy.Quota(ctx, target(ctx))
		return conditionalGet(ctx, doc, err)
	})
	serve(a, route{
		id: "set-" + kind + "-quota", method: http.MethodPut, path: parent + "/quota", tag: "quotas", needs: write,
		summary: "Replace the quota of a " + kind + ". A field that is absent or zero means no limit.",
	}, func(ctx context.Context, in *replaceInput[control.Quota]) (*logOutput[control.QuotaDocument], error) {
		doc, err := a.cfg.Tenancy.SetQuota(ctx, target(ctx), of(ctx).evaluate, in.Body)
		return &logOutput[control.QuotaDocument]{ETag: doc.ETag(), Body: doc}, err
	})
}

func (a *API) registerSigningKeys() {
	const path, tag = "/v1/signing-keys", "credentials"
	t := a.cfg.Tenancy
	serve(a, route{
		id: "list-signing-keys", method: http.MethodGet, path: path, tag: tag, summary: "List the keys that sign and verify tokens",
	}, func(ctx context.Context, _ *struct{}) (*itemsOutput[control.SigningKey], error) {
		keys, err := t.SigningKeys(ctx)
		return items(keys), err
	})
	serve(a, route{
		id: "rotate-signing-key", method: http.MethodPost, path: path, tag: tag, status: http.StatusCreated,
		summary: "Create the next signing key. The previous key verifies tokens for another hour.",
	}, func(ctx context.Context, in *payload[control.Rotation]) (*payload[control.SigningKey], error) {
		return respond(t.Rotate(ctx, in.Body))
	})
	serve(a, route{
		id: "revoke-signing-key", method: http.MethodDelete, path: path + "/{id}", tag: tag,
		summary: "Revoke a signing key that is not active. Its tokens become invalid at once.",
	}, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		return nil, t.RevokeSigningKey(ctx, of(ctx).param("id"))
	})
}

// guardedKeys adds [maySetSubject] to the creation of keys.
type guardedKeys struct{ tenancy.Keys }

func (k guardedKeys) Create(ctx context.Context, tenant string, spec control.APIKeySpec) (control.APIKey, error) {
	if err := maySetSubject(ctx, &spec.Subject); err != nil {
		return control.APIKey{}, err
	}
	return k.Keys.Create(ctx, tenant, spec)
}

// maySetSubject admits only operators. All tenants share the clients' CA, so an administrator could otherwise
// claim the subject of another tenant's producer, and receive its records.
func maySetSubject(ctx context.Context, subject *string) error {
	if subject != nil && *subject != "" && !claimsOf(ctx).Operator() {
		return code.New(code.PermissionDenied, "only operators may give a key a certificate's subject")
	}
	return nil
}

func (a *API) registerKeyUpdate() {
	serve(a, route{
		id: "update-key", method: http.MethodPatch, path: tenantPath + "/keys/{key}", tag: "keys", needs: onTenant(),
		summary: "Change how Kafka clients log in as a key. Removing or replacing a login ends its connections.",
	}, func(ctx context.Context, in *replaceInput[control.KeyUpdate]) (*logOutput[control.APIKey], error) {
		if err := maySetSubject(ctx, in.Body.Subject); err != nil {
			return nil, err
		}
		req := of(ctx)
		for _, name := range req.resets {
			switch name {
			case "scram":
				in.Body.SCRAM = new(false)
			case "subject":
				in.Body.Subject = new("")
			default:
				return nil, code.New(code.BadRequest, "%.100q cannot be null", name)
			}
		}
		doc, err := a.cfg.Tenancy.Keys().Update(ctx, req.param("tenant"), req.param("key"), req.evaluate, in.Body)
		return &logOutput[control.APIKey]{ETag: doc.ETag(), Body: doc}, err
	})
}
