// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"context"
	"errors"
	"iter"
	"strings"

	"margay.dev/client"
	"margay.dev/schemas/registry"
	"margay.dev/wire/control"
)

// NamespacesWithSubjects implements [margay.dev/controlplane/api.SchemaPlane].
func (*Dialer) NamespacesWithSubjects(ctx context.Context, c *client.Client, tenant string) (used []string, _ error) {
	prefix := registry.HeadPrefix
	if tenant != "" {
		prefix = registry.TenantPrefix(tenant)
	}
	for head, err := range listSchemas(ctx, c)(prefix) {
		if err != nil {
			return nil, err
		}
		_, has, err := registry.HasSubjects(head.Key, head.Value)
		if err != nil {
			return nil, err
		}
		if has {
			used = append(used, strings.TrimPrefix(head.Key, prefix))
		}
	}
	return used, nil
}

func listSchemas(ctx context.Context, c *client.Client) registry.Lister {
	return func(prefix string) iter.Seq2[registry.Pair, error] {
		return func(yield func(registry.Pair, error) bool) {
			for e, err := range c.Cache(control.SchemasLog).List(ctx, client.Prefix(prefix)) {
				if !yield(registry.Pair{Key: e.Key, Value: e.Value}, err) {
					return
				}
			}
		}
	}
}

// Subjects returns a namespace's subjects in order, including the soft-deleted ones.
func (*Dialer) Subjects(ctx context.Context, c *client.Client, tenant, namespace string) ([]string, error) {
	head, err := c.Cache(control.SchemasLog).Get(ctx, registry.TenantPrefix(tenant)+namespace)
	if err != nil {
		return nil, err
	}
	return registry.Subjects(registry.Pair{Key: head.Key, Value: head.Value}, listSchemas(ctx, c))
}

// EndSchemaSettings removes the levels and modes of a deleted namespace, or of all of a tenant's if namespace is
// empty. It skips a namespace that has subjects.
func (*Dialer) EndSchemaSettings(ctx context.Context, c *client.Client, tenant, namespace string) error {
	prefix := registry.TenantPrefix(tenant)
	for head, err := range listSchemas(ctx, c)(prefix) {
		if err != nil {
			return err
		}
		if namespace != "" && head.Key != prefix+namespace {
			continue
		}
		if err := endSettings(ctx, c, head.Key); err != nil {
			return err
		}
	}
	return nil
}

// endSettings changes a namespace as the registry does, on the condition of its head. ctx bounds the attempts.
func endSettings(ctx context.Context, c *client.Client, headKey string) error {
	for {
		head, err := c.Cache(control.SchemasLog).Get(ctx, headKey)
		if err != nil {
			return err
		}
		batch, err := registry.EndSettings(registry.Pair{Key: headKey, Value: head.Value}, listSchemas(ctx, c))
		if err != nil || batch == nil {
			return err
		}
		var records []client.Record
		for _, p := range batch {
			records = append(records, client.Record{Key: []byte(p.Key), Value: p.Value})
		}
		records[0] = records[0].With(client.IfVersionOf(head.Version, head.Generation))
		_, err = c.Publisher(control.SchemasLog).PublishBatch(ctx, records...)
		if err != nil && !errors.Is(err, client.ErrConflict) {
			return err
		}
	}
}
