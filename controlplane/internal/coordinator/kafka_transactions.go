// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/internal/store"
)

// enableTransactions serves a broker whose Kafka listener has been asked for the cluster's first transaction.
func (c *Coordinator) enableTransactions(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.EnableTransactions(ctx)
	}
	return struct{}{}, err
}

// EnableTransactions permanently sets [brokerapi.Snapshot.Transactions].
func (c *Coordinator) EnableTransactions(ctx context.Context) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		tx.EnableTransactions()
		return nil
	})
}
