// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"

	"margay.dev/wire/control"
)

// RecordAudit commits the audit entries of the node's broker. It drops those that the catalog already has.
func (s *Server) RecordAudit(ctx context.Context, entries []control.AuditEntry) error {
	return s.tenancy.RecordFromBroker(ctx, s.cfg.Node, entries)
}
