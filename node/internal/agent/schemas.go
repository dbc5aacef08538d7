// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"

	"margay.dev/internal/brokerapi"
)

// CreateSchemas asks the control plane for the cache of the schema registry.
func (a *Agent) CreateSchemas(ctx context.Context) error {
	return a.anyInstance(func(in *instance) error {
		return a.call(ctx, in, brokerapi.SchemasPath, a.catalog.position(), struct{}{}, nil)
	})
}
