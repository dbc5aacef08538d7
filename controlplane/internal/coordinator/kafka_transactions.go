// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// enableTransactions serves a broker whose Kafka listener has been asked for the cluster's first transaction.
func (c *Coordinator) enableTransactions(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.EnableTransactions(ctx)
	}
	return struct{}{}, err
}

// EnableTransactions permanently sets [control.Snapshot.Transactions], if the format version permits it.
func (c *Coordinator) EnableTransactions(ctx context.Context) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		// A transactional producer may be a new cluster's first client.
		if c.local != nil || c.formatForLog(tx) < control.FormatTransactions {
			if err := c.requireFormat(tx.State, control.FormatTransactions, "a Kafka transaction"); err != nil {
				return err
			}
		}
		tx.EnableTransactions()
		return nil
	})
}
