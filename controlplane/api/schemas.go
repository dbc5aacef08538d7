// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"margay.dev/client"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// SchemaPlane is the part of [DataPlane] that reaches the state of the schema registry.
type SchemaPlane interface {
	// NamespacesWithSubjects returns those of a tenant's namespaces that have subjects, even soft-deleted ones.
	// If tenant is empty, it returns those of all tenants as "TENANT/NAMESPACE".
	NamespacesWithSubjects(ctx context.Context, c *client.Client, tenant string) ([]string, error)
	// Subjects returns a namespace's subjects in order, including the soft-deleted ones.
	Subjects(ctx context.Context, c *client.Client, tenant, namespace string) ([]string, error)
	// EndSchemaSettings removes the levels and modes of a deleted namespace, or of all of a tenant's if namespace is
	// empty. It skips a namespace that has subjects.
	EndSchemaSettings(ctx context.Context, c *client.Client, tenant, namespace string) error
}

// maxNamed bounds the subjects or namespaces that a message names.
const maxNamed = 10

// guardedScopes keeps the schema registry's state of a tenant or a namespace from the next owner of its name. It
// refuses to delete one that has subjects, and removes the settings of one that is deleted.
type guardedScopes struct {
	tenancy.Scopes
	api *API
}

// Delete deletes a namespace, or the tenant with the name if tenant is empty.
func (g guardedScopes) Delete(ctx context.Context, tenant, name string, cond tenancy.Condition) error {
	if _, err := g.Get(ctx, tenant, name); err != nil {
		return err
	}
	if g.api.cfg.DataPlane == nil || !g.api.hasRegistry(ctx) {
		return g.Scopes.Delete(ctx, tenant, name, cond)
	}
	owner, namespace := tenant, name
	if tenant == "" {
		owner, namespace = name, ""
	}
	if err := g.api.requireNoSubjects(ctx, owner, namespace); err != nil {
		return err
	}
	if err := g.Scopes.Delete(ctx, tenant, name, cond); err != nil {
		return err
	}
	// Only a committed deletion may end the settings. The caller's departure must not leave them behind.
	return g.api.endSchemaSettings(context.WithoutCancel(ctx), owner, namespace)
}

// hasRegistry reports whether the registry has ever been on.
func (a *API) hasRegistry(ctx context.Context) bool {
	if a.cfg.Cluster == nil {
		return false
	}
	levels := strings.Split(control.SchemasLog, "/")
	_, err := a.cfg.Cluster.Shards(ctx, catalog.Name{Tenant: levels[0], Namespace: levels[1], Name: levels[2]})
	return !errors.Is(err, catalog.ErrNotFound)
}

func schemasGrant(actions ...token.Action) []token.Grant {
	return []token.Grant{{Actions: actions, Resource: control.SchemasLog}}
}

// requireNoSubjects checks a namespace, or all of a tenant's if namespace is empty. Grants admit clients to a
// namespace that the catalog lacks, so a tenant needs its own check.
func (a *API) requireNoSubjects(ctx context.Context, tenant, namespace string) error {
	var used, subjects []string
	err := a.data.withClient(ctx, schemasGrant(token.Read), func(ctx context.Context, c *client.Client) (err error) {
		used, err = a.cfg.DataPlane.NamespacesWithSubjects(ctx, c, tenant)
		used = slices.DeleteFunc(used, func(n string) bool { return namespace != "" && n != namespace })
		if err == nil && len(used) > 0 {
			subjects, err = a.cfg.DataPlane.Subjects(ctx, c, tenant, used[0])
		}
		return err
	})
	if err != nil || len(used) == 0 {
		return err
	}
	message := fmt.Sprintf("namespace %s/%s is in use: first delete its subjects in the schema registry permanently", tenant, used[0])
	if len(subjects) > 0 {
		message += fmt.Sprintf(", with `margay schema delete SUBJECT --permanent --namespace %s/%s`: %s", tenant, used[0], nameSome(subjects))
	}
	if len(used) > 1 {
		message += "; other namespaces with subjects: " + nameSome(used[1:])
	}
	return code.New(code.Conflict, "%s", message)
}

func nameSome(names []string) string {
	var quoted []string
	for _, name := range names[:min(len(names), maxNamed)] {
		quoted = append(quoted, fmt.Sprintf("%.100q", name))
	}
	if len(names) > maxNamed {
		quoted = append(quoted, fmt.Sprintf("and %d more", len(names)-maxNamed))
	}
	return strings.Join(quoted, ", ")
}

func (a *API) endSchemaSettings(ctx context.Context, tenant, namespace string) error {
	err := a.data.withClient(ctx, schemasGrant(token.Read, token.Write), func(ctx context.Context, c *client.Client) error {
		return a.cfg.DataPlane.EndSchemaSettings(ctx, c, tenant, namespace)
	})
	if err == nil {
		return nil
	}
	// A client would repeat the request after a temporary error, and then learn only that the name does not exist.
	return code.New(code.Conflict, "%s was deleted, but its settings in the schema registry remain (%s): create it, and delete it again",
		path.Join(tenant, namespace), err.Error())
}
