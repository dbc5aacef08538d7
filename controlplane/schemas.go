// SPDX-License-Identifier: Apache-2.0

package controlplane

import "context"

// CreateSchemas creates the cache of the schema registry, unless it exists.
func (s *Server) CreateSchemas(ctx context.Context) error { return s.logs.CreateSchemas(ctx) }
