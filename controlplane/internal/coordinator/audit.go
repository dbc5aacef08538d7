// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"net/http"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// AuditHandler is like [ForBrokers] for a broker's audit entries. It passes the name in the broker's
// certificate to record, so that no broker can write another's entries.
func (c *Coordinator) AuditHandler(cluster string, record func(ctx context.Context, node string, entries []control.AuditEntry) error) http.Handler {
	return handle(cluster, func(ctx context.Context, from caller, entries []control.AuditEntry) (none struct{}, _ error) {
		if err := c.admit(ctx, from, func(*store.State) {}); err != nil {
			return none, err
		}
		return none, record(ctx, from.node, entries)
	})
}
