// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// CreateKafkaGroups creates the cache that holds Kafka consumer groups, unless it exists.
func (s *Server) CreateKafkaGroups(ctx context.Context) error { return s.logs.CreateKafkaGroups(ctx) }

// EnableKafkaTransactions permanently allows Kafka transactions. It fails if the format version is below
// [control.FormatTransactions].
func (s *Server) EnableKafkaTransactions(ctx context.Context) error {
	return s.brokers.EnableTransactions(ctx)
}

// ExportHasTransactions reports whether an export is of a cluster that has used Kafka transactions.
func ExportHasTransactions(e *control.CatalogExport) bool { return store.HasTransactions(e) }
