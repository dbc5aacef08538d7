// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// confirmationCheck warns from the merge of a broker's catalog until [Coordinator.ConfirmCatalog].
// Brokers restore only logs, so only an operator can know what else is missing. It returns no check
// at other times.
func (s *clusterState) confirmationCheck() []control.StatusCheck {
	if s.Meta.Unconfirmed.IsZero() {
		return nil
	}
	return []control.StatusCheck{{
		Name: "catalog_confirmed", Advisory: true,
		Reason: "the catalog was lost or rolled back, and brokers restored its logs at " + s.Meta.Unconfirmed.Format(time.RFC3339) +
			"; API keys, roles, providers and quotas may be missing: restore them, then run `margay catalog confirm`",
	}}
}

// ConfirmCatalog ends the warning that the catalog was lost or rolled back, if there is one.
func (c *Coordinator) ConfirmCatalog(ctx context.Context) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		if meta := tx.Meta; !meta.Unconfirmed.IsZero() {
			meta.Unconfirmed = time.Time{}
			tx.PutMeta(meta)
			tx.Record(control.Event{Kind: control.EventRestored, Message: "an operator confirmed the restored catalog"})
		}
		return nil
	})
}
